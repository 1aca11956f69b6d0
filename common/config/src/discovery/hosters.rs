//! Discovery sections for cloud and hosting providers.

use std::path::Path;

use pharos_model::labels::quote;

use super::{check_interval, checks_with_http};
use crate::block::{Validate, block};
use crate::error::{Invalid, refuse};
use crate::http::{HttpClientConfig, TlsConfig};
use crate::remote_auth::is_uuid;
use crate::scalar::{PromDuration, Secret, check_url, names};

const REFRESH_INTERVAL: PromDuration = PromDuration::from_secs(60);

block! {
    /// Discovery of Azure virtual machines.
    pub struct AzureSdConfig {
        keys {
            environment: String = "AzurePublicCloud".into(),
            port [always]: i64 = 80,
            subscription_id [always]: String,
            tenant_id: String,
            client_id: String,
            client_secret: Secret,
            refresh_interval: PromDuration = PromDuration::from_secs(300),
            authentication_method: String = "OAuth".into(),
            resource_group: String,
        }
        inline { http: HttpClientConfig, }
    }
}

names! {
    /// The kind of DigitalOcean resource that becomes a target.
    pub enum DigitalOceanRole { Droplets = "droplets", Databases = "databases", }
    bad = |text: &str| format!("unknown DigitalOcean SD role {}", quote(text));
}

block! {
    /// Discovery of DigitalOcean droplets or databases.
    pub struct DigitalOceanSdConfig {
        keys {}
        inline { http: HttpClientConfig, }
        keys {
            refresh_interval [always]: PromDuration = REFRESH_INTERVAL,
            port [always]: i64 = 80,
            role [always]: Option<DigitalOceanRole> = Some(DigitalOceanRole::Droplets),
        }
    }
}

block! {
    /// Discovery of Google Compute Engine instances.
    pub struct GceSdConfig {
        keys {
            project [always]: String,
            zone [always]: String,
            filter: String,
            refresh_interval: PromDuration = REFRESH_INTERVAL,
            port [always]: i64 = 80,
            tag_separator: String = ",".into(),
        }
    }
}

names! {
    /// The Hetzner API to query.
    pub enum HetznerRole { Robot = "robot", Hcloud = "hcloud", }
    bad = |text: &str| format!("unknown role {}", quote(text));
}

block! {
    /// Discovery of Hetzner servers.
    pub struct HetznerSdConfig {
        keys {}
        inline { http: HttpClientConfig, }
        keys {
            refresh_interval [always]: PromDuration = REFRESH_INTERVAL,
            port [always]: i64 = 80,
            role [always]: Option<HetznerRole>,
            label_selector: String,
        }
    }
}

block! {
    /// Discovery of IONOS servers.
    pub struct IonosSdConfig {
        keys { datacenter_id [always]: String, }
        inline { http: HttpClientConfig, }
        keys {
            refresh_interval [always]: PromDuration = REFRESH_INTERVAL,
            port [always]: i64 = 80,
        }
    }
}

block! {
    /// Discovery of Linode instances.
    pub struct LinodeSdConfig {
        keys {}
        inline { http: HttpClientConfig, }
        keys {
            refresh_interval [always]: PromDuration = REFRESH_INTERVAL,
            port [always]: i64 = 80,
            tag_separator: String = ",".into(),
            region: String,
        }
    }
}

block! {
    /// Discovery of Oracle Cloud Infrastructure instances.
    pub struct OciSdConfig {
        keys {
            auth: String = "api_key".into(),
            tenancy: String,
            user: String,
            fingerprint: String,
            key_file: String,
            key_passphrase: Secret,
            key_passphrase_file: String,
            region [always]: String,
            compartments: Vec<String>,
        }
        inline { http: HttpClientConfig, }
        keys {
            port [always]: i64 = 80,
            refresh_interval [always]: PromDuration = REFRESH_INTERVAL,
        }
    }
}

names! {
    /// The kind of OpenStack resource that becomes a target.
    pub enum OpenStackRole { Hypervisor = "hypervisor", Instance = "instance", LoadBalancer = "loadbalancer", }
    bad = |text: &str| format!("unknown OpenStack SD role {}", quote(text));
}

block! {
    /// Discovery of OpenStack hypervisors, instances or load balancers.
    pub struct OpenStackSdConfig {
        keys {
            identity_endpoint [always]: String,
            username [always]: String,
            userid [always]: String,
            password [always]: Secret,
            project_name [always]: String,
            project_id [always]: String,
            domain_name [always]: String,
            domain_id [always]: String,
            application_credential_name [always]: String,
            application_credential_id [always]: String,
            application_credential_secret [always]: Secret,
            role [always]: Option<OpenStackRole>,
            region [always]: String,
            refresh_interval [always]: PromDuration = REFRESH_INTERVAL,
            port [always]: i64 = 80,
            all_tenants: bool,
            tls_config: TlsConfig,
            availability: String = "public".into(),
        }
    }
}

block! {
    /// Discovery of Outscale virtual machines.
    pub struct OutscaleSdConfig {
        keys {
            endpoint: String,
            region [always]: String = "eu-west-2".into(),
            access_key [always]: String,
            secret_key [always]: Secret,
            secret_key_file [always]: String,
            refresh_interval: PromDuration = REFRESH_INTERVAL,
            port [always]: i64 = 80,
        }
        inline { http: HttpClientConfig, }
    }
}

block! {
    /// Discovery of OVHcloud servers.
    pub struct OvhCloudSdConfig {
        keys {
            endpoint [always]: String = "ovh-eu".into(),
            application_key [always]: String,
            application_secret [always]: Secret,
            consumer_key [always]: Secret,
            refresh_interval [always]: PromDuration = REFRESH_INTERVAL,
            service [always]: String,
        }
    }
}

names! {
    /// The kind of Scaleway server that becomes a target.
    pub enum ScalewayRole { Instance = "instance", Baremetal = "baremetal", }
    bad = |text: &str| format!("unknown role {}", quote(text));
}

block! {
    /// Discovery of Scaleway servers.
    pub struct ScalewaySdConfig {
        keys {
            project_id [always]: String,
            api_url: String = "https://api.scaleway.com".into(),
            zone [always]: String = "fr-par-1".into(),
            access_key [always]: String,
            secret_key [always]: Secret,
            secret_key_file [always]: String,
            name_filter: String,
            tags_filter: Vec<String>,
        }
        inline { http: HttpClientConfig, }
        keys {
            refresh_interval [always]: PromDuration = REFRESH_INTERVAL,
            port [always]: i64 = 80,
            role [always]: Option<ScalewayRole>,
        }
    }
}

block! {
    /// Discovery of STACKIT servers.
    pub struct StackitSdConfig {
        keys {}
        inline { http: HttpClientConfig, }
        keys {
            project [always]: String,
            refresh_interval: PromDuration = REFRESH_INTERVAL,
            port: i64 = 80,
            region: String = "eu01".into(),
            endpoint: String,
            service_account_key: Secret,
            private_key: Secret,
            service_account_key_path: String,
            private_key_path: String,
            credentials_file_path: String,
        }
    }
}

block! {
    /// Discovery of Triton containers or compute nodes.
    pub struct TritonSdConfig {
        keys {
            account [always]: String,
            role [always]: String = "container".into(),
            dns_suffix [always]: String,
            endpoint [always]: String,
            groups: Vec<String>,
            port [always]: i64 = 9163,
            refresh_interval: PromDuration = REFRESH_INTERVAL,
            tls_config: TlsConfig,
            version [always]: i64 = 1,
        }
    }
}

block! {
    /// Discovery of Vultr instances.
    pub struct VultrSdConfig {
        keys {}
        inline { http: HttpClientConfig, }
        keys {
            refresh_interval [always]: PromDuration = REFRESH_INTERVAL,
            port [always]: i64 = 80,
        }
    }
}

/// Checks that exactly one of `secret_key` and `secret_key_file` is set.
fn check_secret_key(key: &Secret, file: &str) -> Result<(), Invalid> {
    refuse(key.is_empty() && file.is_empty(), "one of secret_key & secret_key_file must be configured")?;
    let text = "at most one of secret_key & secret_key_file must be configured";
    refuse(!key.is_empty() && !file.is_empty(), text)
}

checks_with_http! {
    AzureSdConfig |sd| {
        let missing = |is_missing: bool, key: &str| refuse(is_missing, format!("azure SD configuration requires a {key}"));
        missing(sd.subscription_id.is_empty(), "subscription_id")?;
        let method = sd.authentication_method.as_str();
        if method == "OAuth" {
            missing(sd.tenant_id.is_empty(), "tenant_id")?;
            missing(sd.client_id.is_empty(), "client_id")?;
            missing(sd.client_secret.is_empty(), "client_secret")?;
        }
        let is_known = matches!(method, "OAuth" | "ManagedIdentity" | "SDK" | "WorkloadIdentity");
        refuse(!is_known, format!(
            "unknown authentication_type {}. Supported types are \"OAuth\", \"ManagedIdentity\", \"SDK\" or \"WorkloadIdentity\"",
            quote(method)
        ))?;
        check_interval(sd.refresh_interval)?;
    }
    DigitalOceanSdConfig |sd| {
        refuse(sd.role.is_none(), "role missing (one of: droplets, databases)")?;
        check_interval(sd.refresh_interval)?;
    }
    HetznerSdConfig |sd| {
        refuse(sd.role.is_none(), "role missing (one of: robot, hcloud)")?;
        check_interval(sd.refresh_interval)?;
    }
    IonosSdConfig |sd| {
        refuse(sd.datacenter_id.is_empty(), "datacenter id can't be empty")?;
        check_interval(sd.refresh_interval)?;
    }
    LinodeSdConfig |sd| {
        check_interval(sd.refresh_interval)?;
    }
    StackitSdConfig |sd| {
        refuse(sd.endpoint.is_empty() && sd.region.is_empty(), "stackit_sd: endpoint and region missing")?;
        let invalid = |problem| Invalid::new(format!("stackit_sd: invalid endpoint {}: {problem}", quote(&sd.endpoint)));
        check_url(&sd.endpoint).map_err(invalid)?;
        check_interval(sd.refresh_interval)?;
    }
    VultrSdConfig |sd| {
        check_interval(sd.refresh_interval)?;
    }
    OciSdConfig [key_file, key_passphrase_file] |sd| {
        refuse(sd.region.is_empty(), "oci_sd: region is required")?;
        let secrets = !sd.key_passphrase.is_empty() || !sd.key_passphrase_file.is_empty();
        let keys = [
            ("tenancy", &sd.tenancy),
            ("user", &sd.user),
            ("fingerprint", &sd.fingerprint),
            ("key_file", &sd.key_file),
        ];
        match sd.auth.as_str() {
            "api_key" => {
                for (key, value) in keys {
                    refuse(value.is_empty(), format!("oci_sd: api_key auth requires {key}"))?;
                }
                let text = "oci_sd: at most one of key_passphrase and key_passphrase_file must be configured";
                refuse(!sd.key_passphrase.is_empty() && !sd.key_passphrase_file.is_empty(), text)?;
            }
            "instance_principal" => refuse(
                secrets || keys.iter().any(|(_, value)| !value.is_empty()),
                "oci_sd: instance_principal auth must not have tenancy, user, fingerprint, key_file, key_passphrase, or key_passphrase_file set",
            )?,
            other => {
                let text = format!(
                    "oci_sd: unknown auth method {}, expected \"api_key\" or \"instance_principal\"",
                    quote(other)
                );
                return Err(Invalid::new(text));
            }
        }
        if let Some(at) = sd.compartments.iter().position(String::is_empty) {
            return Err(Invalid::new(format!("oci_sd: compartments[{at}] must not be empty")));
        }
        let interval = sd.refresh_interval;
        refuse(interval.0 <= 0, format!("oci_sd: refresh_interval must be positive, got {interval}"))?;
    }
    OutscaleSdConfig [secret_key_file] |sd| {
        refuse(sd.region.is_empty(), "outscale SD configuration requires a region")?;
        refuse(sd.access_key.is_empty(), "outscale SD configuration requires access_key")?;
        check_secret_key(&sd.secret_key, &sd.secret_key_file)?;
        check_interval(sd.refresh_interval)?;
        if sd.endpoint.is_empty() {
            sd.endpoint = format!("https://api.{}.outscale.com/api/v1", sd.region);
        }
    }
    ScalewaySdConfig [secret_key_file] |sd| {
        refuse(sd.role.is_none(), "role missing (one of: instance, baremetal)")?;
        refuse(sd.project_id.is_empty(), "project_id is mandatory")?;
        check_secret_key(&sd.secret_key, &sd.secret_key_file)?;
        refuse(sd.access_key.is_empty(), "access_key is mandatory")?;
        let tail = sd.access_key.strip_prefix("SCW").filter(|tail| tail.len() == 17);
        let is_key = tail.is_some_and(|tail| tail.chars().all(|c| c.is_ascii_digit() || c.is_ascii_uppercase()));
        refuse(!is_key, "invalid access key format, expected SCWXXXXXXXXXXXXXXXXX format")?;
        refuse(
            !sd.secret_key.is_empty() && !is_uuid(sd.secret_key.expose()),
            "invalid secret key format, expected a UUID",
        )?;
        refuse(!is_uuid(&sd.project_id), "invalid project ID format, expected a UUID")?;
        check_interval(sd.refresh_interval)?;
    }
}

impl Validate for GceSdConfig {
    fn check(&mut self) -> Result<(), Invalid> {
        refuse(self.project.is_empty(), "GCE SD configuration requires a project")?;
        refuse(self.zone.is_empty(), "GCE SD configuration requires a zone")?;
        check_interval(self.refresh_interval)
    }
}

impl Validate for OpenStackSdConfig {
    fn check(&mut self) -> Result<(), Invalid> {
        let availability = self.availability.as_str();
        let is_known = matches!(availability, "public" | "internal" | "admin");
        refuse(!is_known, format!("unknown availability {availability}, must be one of admin, internal or public"))?;
        refuse(self.role.is_none(), "role missing (one of: instance, hypervisor, loadbalancer)")?;
        refuse(self.region.is_empty(), "openstack SD configuration requires a region")?;
        check_interval(self.refresh_interval)
    }

    fn set_directory(&mut self, dir: &Path) {
        self.tls_config.set_directory(dir);
    }
}

impl Validate for OvhCloudSdConfig {
    fn check(&mut self) -> Result<(), Invalid> {
        refuse(self.endpoint.is_empty(), "endpoint can not be empty")?;
        refuse(self.application_key.is_empty(), "application key can not be empty")?;
        refuse(self.application_secret.is_empty(), "application secret can not be empty")?;
        refuse(self.consumer_key.is_empty(), "consumer key can not be empty")?;
        let is_known = matches!(self.service.as_str(), "dedicated_server" | "vps");
        refuse(!is_known, format!("unknown service: {}", self.service))?;
        check_interval(self.refresh_interval)
    }
}

impl Validate for TritonSdConfig {
    fn check(&mut self) -> Result<(), Invalid> {
        let is_known = matches!(self.role.as_str(), "container" | "cn");
        refuse(!is_known, "triton SD configuration requires role to be 'container' or 'cn'")?;
        refuse(self.account.is_empty(), "triton SD configuration requires an account")?;
        refuse(self.dns_suffix.is_empty(), "triton SD configuration requires a dns_suffix")?;
        refuse(self.endpoint.is_empty(), "triton SD configuration requires an endpoint")?;
        let text = "triton SD configuration requires RefreshInterval to be a positive integer";
        refuse(self.refresh_interval.0 <= 0, text)
    }

    fn set_directory(&mut self, dir: &Path) {
        self.tls_config.set_directory(dir);
    }
}

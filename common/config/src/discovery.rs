//! The service discovery keys of a job (`*_sd_configs`). This module only describes discovery; `pharos-discovery` runs
//! it.

mod aws;
mod containers;
mod hosters;
mod json;
mod registries;

use std::collections::BTreeMap;
use std::path::Path;

use pharos_model::LabelSet;
use pharos_model::labels::LABEL_BYTES_MAX;
use serde::de::{Deserialize, Deserializer, Error as _, MapAccess};
use serde::ser::{Serialize, SerializeMap, Serializer};

use super::block::{ConfigSection, Validate, block, zero_is_default};
use super::error::{Invalid, refuse};
use super::http::HttpClientConfig;
use super::scalar::{PromDuration, RedactedUrl, join_dir, names};

pub use aws::{
    AwsConfig, AwsRole, AwsSdConfig, AwsTargets, Ec2SdConfig, EcsSdConfig, ElasticacheSdConfig, LightsailSdConfig,
    MqSdConfig, MskSdConfig, RdsSdConfig,
};
pub use containers::{
    AttachMetadata, DockerSdConfig, DockerSwarmSdConfig, Filter as DockerFilter, KubernetesRole, KubernetesSdConfig,
    Namespaces, Selector,
};
pub use hosters::{
    AzureSdConfig, DigitalOceanRole, DigitalOceanSdConfig, GceSdConfig, HetznerRole, HetznerSdConfig, IonosSdConfig,
    LinodeSdConfig, OciSdConfig, OpenStackRole, OpenStackSdConfig, OutscaleSdConfig, OvhCloudSdConfig, ScalewayRole,
    ScalewaySdConfig, StackitSdConfig, TritonSdConfig, VultrSdConfig,
};
pub use json::groups_from_json;
pub use registries::{
    ConsulSdConfig, EurekaSdConfig, KumaSdConfig, MarathonSdConfig, NerveSdConfig, NomadSdConfig, PuppetDbSdConfig,
    ServersetSdConfig, UyuniSdConfig,
};

/// The label that holds a target's host and port.
pub const ADDRESS_LABEL: &str = "__address__";

/// Defines the discovery keys of a job, which are inlined in its section. Each key holds a list. As in Prometheus, they
/// are printed last and in key order. An arrow names the field with the mechanism's HTTP client.
macro_rules! mechanisms {
    ($( $key:ident: $config:ty $(=> $client:ident)?, )*) => {
        #[derive(Clone, Debug, Default, PartialEq)]
        pub struct DiscoveryConfigs {
            $( pub $key: Vec<$config>, )*
        }

        impl DiscoveryConfigs {
            /// The names of the discovery keys.
            pub const KEYS: &[&str] = &[$( stringify!($key), )*];

            pub fn set_directory(&mut self, dir: &Path) {
                $( self.$key.iter_mut().for_each(|config| config.set_directory(dir)); )*
            }

            pub(crate) fn for_each_client(&mut self, visit: fn(&mut HttpClientConfig)) {
                $( $( self.$key.iter_mut().for_each(|config| visit(&mut config.$client)); )? )*
            }
        }

        impl ConfigSection for DiscoveryConfigs {
            fn set<'de, M: MapAccess<'de>>(&mut self, key: &str, map: &mut M) -> Result<bool, M::Error> {
                $(
                    if key == stringify!($key) {
                        self.$key = map.next_value::<Option<_>>()?.unwrap_or_default();
                        return Ok(true);
                    }
                )*
                Ok(false)
            }

            fn write<M: SerializeMap>(&self, map: &mut M) -> Result<(), M::Error> {
                $(
                    if !self.$key.is_empty() {
                        map.serialize_entry(stringify!($key), &self.$key)?;
                    }
                )*
                Ok(())
            }
        }
    };
}

mechanisms! {
    aws_sd_configs: AwsSdConfig => http,
    azure_sd_configs: AzureSdConfig => http,
    consul_sd_configs: ConsulSdConfig => http,
    digitalocean_sd_configs: DigitalOceanSdConfig => http,
    dns_sd_configs: DnsSdConfig,
    docker_sd_configs: DockerSdConfig => http,
    dockerswarm_sd_configs: DockerSwarmSdConfig => http,
    ec2_sd_configs: Ec2SdConfig => http,
    ecs_sd_configs: EcsSdConfig => http,
    elasticache_sd_configs: ElasticacheSdConfig => http,
    eureka_sd_configs: EurekaSdConfig => http,
    file_sd_configs: FileSdConfig,
    gce_sd_configs: GceSdConfig,
    hetzner_sd_configs: HetznerSdConfig => http,
    http_sd_configs: HttpSdConfig => http,
    ionos_sd_configs: IonosSdConfig => http,
    kubernetes_sd_configs: KubernetesSdConfig => http,
    kuma_sd_configs: KumaSdConfig => http,
    lightsail_sd_configs: LightsailSdConfig => http,
    linode_sd_configs: LinodeSdConfig => http,
    marathon_sd_configs: MarathonSdConfig => http,
    mq_sd_configs: MqSdConfig => http,
    msk_sd_configs: MskSdConfig => http,
    nerve_sd_configs: NerveSdConfig,
    nomad_sd_configs: NomadSdConfig => http,
    oci_sd_configs: OciSdConfig => http,
    openstack_sd_configs: OpenStackSdConfig,
    outscale_sd_configs: OutscaleSdConfig => http,
    ovhcloud_sd_configs: OvhCloudSdConfig,
    puppetdb_sd_configs: PuppetDbSdConfig => http,
    rds_sd_configs: RdsSdConfig => http,
    scaleway_sd_configs: ScalewaySdConfig => http,
    serverset_sd_configs: ServersetSdConfig,
    stackit_sd_configs: StackitSdConfig => http,
    static_configs: TargetGroup,
    triton_sd_configs: TritonSdConfig,
    uyuni_sd_configs: UyuniSdConfig => http,
    vultr_sd_configs: VultrSdConfig => http,
}

zero_is_default! { DiscoveryConfigs }

/// Implements [`Validate`] for sections that contain an HTTP client. The section's own rules are checked first, then
/// the client's. The keys in brackets hold file paths.
macro_rules! checks_with_http {
    ($( $config:ident $([$($file:ident),+])? |$this:ident| $rules:block )*) => {
        $(
            impl Validate for $config {
                fn check(&mut self) -> Result<(), Invalid> {
                    let $this = self;
                    $rules
                    $this.http.check()
                }

                fn set_directory(&mut self, dir: &Path) {
                    self.http.set_directory(dir);
                    $($( $crate::scalar::join_dir(dir, &mut self.$file); )+)?
                }
            }
        )*
    };
}

use checks_with_http;

impl DiscoveryConfigs {
    /// Checks that no static target address is a URL. Only called if there are no relabelling rules that could change
    /// the addresses.
    pub fn check_static_addresses(&self) -> Result<(), Invalid> {
        self.static_configs.iter().flat_map(|group| &group.targets).try_for_each(|address| check_address(address))
    }
}

/// Checks that an address could be a host and port. An address that contains a path is a URL entered by mistake.
fn check_address(address: &str) -> Result<(), Invalid> {
    if address.contains('/') {
        return Err(Invalid::new(format!("{} is not a valid hostname", pharos_model::labels::quote(address))));
    }
    Ok(())
}

block! {
    /// Targets from DNS records.
    pub struct DnsSdConfig {
        keys {
            names [always]: Vec<String>,
            /// Default 30 s.
            refresh_interval: PromDuration = PromDuration::from_secs(30),
            /// Default SRV. Case-insensitive.
            record_type [always key "type"]: DnsRecordType = DnsRecordType::Srv,
            /// The port of the targets. Required for every record type except SRV.
            port [always]: i64,
        }
    }
}

names! {
    /// The DNS record types that can be queried.
    pub enum DnsRecordType { Srv = "SRV", A = "A", Aaaa = "AAAA", Mx = "MX", Ns = "NS", }
    bad = |text: &str| format!("invalid DNS-SD records type {text}");
    fold = str::to_ascii_uppercase;
}

impl Validate for DnsSdConfig {
    fn check(&mut self) -> Result<(), Invalid> {
        refuse(self.names.is_empty(), "DNS-SD config must contain at least one SRV record name")?;
        let needs_port = self.record_type != DnsRecordType::Srv;
        let text = "a port is required in DNS-SD configs for all record types except SRV";
        refuse(needs_port && self.port == 0, text)?;
        check_interval(self.refresh_interval)
    }
}

block! {
    /// Targets from files that are watched.
    pub struct FileSdConfig {
        keys {
            files [always]: Vec<String>,
            /// How often the files are reread even if no change was detected. Default 5 min.
            refresh_interval: PromDuration = PromDuration::from_secs(300),
        }
    }
}

impl Validate for FileSdConfig {
    fn check(&mut self) -> Result<(), Invalid> {
        refuse(self.files.is_empty(), "file service discovery config must contain at least one path name")?;
        for name in &self.files {
            let known = Path::new(name).extension().and_then(|ext| ext.to_str());
            let known = matches!(known, Some("json" | "yml" | "yaml" | "JSON" | "YML" | "YAML"));
            if !known || !is_path_pattern(name) {
                return Err(Invalid::new(format!("path name {name:?} is not valid for file discovery")));
            }
        }
        check_interval(self.refresh_interval)
    }

    fn set_directory(&mut self, dir: &Path) {
        self.files.iter_mut().for_each(|file| join_dir(dir, file));
    }
}

/// Returns whether every `*` in a pattern is in its last path component. This rule applies to all file lists in the
/// configuration.
pub fn is_path_pattern(pattern: &str) -> bool {
    match pattern.split_once('*') {
        None => true,
        Some((_, rest)) => !rest.contains('/'),
    }
}

/// Rejects a refresh interval that is not positive. Prometheus loads such a configuration and then crashes.
fn check_interval(interval: PromDuration) -> Result<(), Invalid> {
    refuse(interval.0 <= 0, "refresh_interval must be greater than 0")
}

block! {
    /// Targets from an HTTP server that returns JSON.
    pub struct HttpSdConfig {
        keys {}
        inline { http: HttpClientConfig, }
        keys {
            /// Default 1 min.
            refresh_interval: PromDuration = PromDuration::from_secs(60),
            url [always]: Option<RedactedUrl>,
        }
    }
}

checks_with_http! {
    HttpSdConfig |sd| {
        let url = sd.url.as_ref().ok_or_else(|| Invalid::new("URL is missing"))?.expose();
        refuse(url.scheme() != "http" && url.scheme() != "https", "URL scheme must be 'http' or 'https'")?;
        refuse(!url.has_host(), "host is missing in URL")?;
        check_interval(sd.refresh_interval)?;
    }
}

/// A set of addresses with shared labels. Every discovery mechanism produces these, and `static_configs` and target
/// files are written in this form.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TargetGroup {
    pub targets: Vec<String>,
    /// The user-defined labels of all targets.
    pub labels: BTreeMap<String, String>,
    /// The discovered labels that all targets share. They are packed because there may be many groups.
    pub common: LabelSet,
    /// The discovered labels of each target other than its address, in the order of `targets`. Either empty or as long
    /// as `targets`.
    pub target_labels: Vec<LabelSet>,
    /// Identifies the group within its mechanism, so that a newer version replaces it.
    pub source: String,
    /// Whether only this node can discover the targets. If so, this node scrapes them regardless of which node would
    /// otherwise own them.
    pub is_local: bool,
}

impl TargetGroup {
    /// Returns the labels of each target.
    pub fn label_sets(&self) -> impl Iterator<Item = LabelSet> {
        (0..self.targets.len()).map(|index| self.label_set(index))
    }

    /// Returns the labels of the target at `index`. Its own labels take precedence over those of the group.
    pub fn label_set(&self, index: usize) -> LabelSet {
        let own = self.target_labels.get(index).into_iter().flat_map(LabelSet::iter);
        let own = own.map(|label| (label.name, label.value));
        LabelSet::from_pairs(self.shared_labels().chain(own).chain([(ADDRESS_LABEL, self.targets[index].as_str())]))
    }

    /// Moves `labels` into `common`, where they take a fraction of the memory. The labels of the targets stay the same.
    pub fn pack_labels(&mut self) {
        self.common = LabelSet::from_pairs(self.shared_labels());
        self.labels = BTreeMap::new();
    }

    fn shared_labels(&self) -> impl Iterator<Item = (&str, &str)> {
        let written = self.labels.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        written.chain(self.common.iter().map(|label| (label.name, label.value)))
    }
}

impl Validate for TargetGroup {}

/// A target group as written in a file.
#[derive(Default, serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct GroupText {
    targets: Option<Vec<String>>,
    labels: Option<BTreeMap<String, Option<String>>>,
}

impl GroupText {
    fn into_group<E: serde::de::Error>(self) -> Result<TargetGroup, E> {
        let labels = self.labels.unwrap_or_default();
        if let Some(bad) = labels.keys().find(|name| name.is_empty()) {
            return Err(E::custom(format!("{bad:?} is not a valid label name")));
        }

        let targets = self.targets.unwrap_or_default();
        let mut texts = labels.keys().chain(labels.values().flatten()).chain(&targets);
        if texts.any(|text| text.len() > LABEL_BYTES_MAX) {
            return Err(E::custom(format!("a target or label is longer than {LABEL_BYTES_MAX} bytes")));
        }

        let labels = labels.into_iter().map(|(name, value)| (name, value.unwrap_or_default())).collect();
        Ok(TargetGroup { targets, labels, ..TargetGroup::default() })
    }
}

impl<'de> Deserialize<'de> for TargetGroup {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = Option::<GroupText>::deserialize(deserializer)?;
        text.ok_or_else(|| D::Error::custom("empty or null section in static_configs"))?.into_group()
    }
}

impl Serialize for TargetGroup {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("targets", &self.targets)?;
        if !self.labels.is_empty() {
            map.serialize_entry("labels", &self.labels)?;
        }
        map.end()
    }
}

//! The `sigv4`, `azuread` and `google_iam` sections, which configure authentication to cloud providers. This module
//! only parses and validates them.

use std::collections::BTreeMap;

use pharos_model::labels::quote;

use super::block::{Validate, block};
use super::error::{Invalid, refuse};
use super::scalar::Secret;

block! {
    /// The settings for AWS Signature Version 4.
    pub struct SigV4Config {
        keys {
            region: String,
            /// The access key ID. Prometheus prints it, but Pharos masks it.
            access_key: Secret,
            secret_key: Secret,
            profile: String,
            role_arn: String,
            external_id: String,
            session_name: String,
            tags: BTreeMap<String, String>,
            use_fips_sts_endpoint: bool,
            service_name: String,
        }
    }
}

block! {
    /// The settings for obtaining Microsoft Entra ID tokens, by one of five methods.
    pub struct AzureAdConfig {
        keys {
            managed_identity: Option<ManagedIdentity>,
            workload_identity: Option<WorkloadIdentity>,
            oauth: Option<AzureOAuth>,
            sdk: Option<AzureSdk>,
            certificate: Option<AzureCertificate>,
            cloud: String,
            scope: String,
        }
    }
}

block! {
    /// Authentication with the managed identity of the machine.
    pub struct ManagedIdentity {
        keys { client_id: String, }
    }
}

block! {
    /// Authentication with the identity of a Kubernetes service account.
    pub struct WorkloadIdentity {
        keys {
            client_id: String,
            tenant_id: String,
            token_file_path: String,
        }
    }
}

block! {
    /// Authentication with an application's client secret.
    pub struct AzureOAuth {
        keys {
            client_id: String,
            client_secret: Secret,
            tenant_id: String,
        }
    }
}

block! {
    /// Authentication with the credentials that the Azure SDK would find.
    pub struct AzureSdk {
        keys { tenant_id: String, }
    }
}

block! {
    /// Authentication with an application's certificate.
    pub struct AzureCertificate {
        keys {
            client_id: String,
            tenant_id: String,
            certificate_path: String,
            certificate_key_path: String,
            certificate_password: Secret,
            send_certificate_chain: bool,
        }
    }
}

block! {
    /// The settings for obtaining tokens for a Google service account.
    pub struct GoogleIamConfig {
        keys { credentials_file: String, }
    }
}

impl Validate for ManagedIdentity {}
impl Validate for WorkloadIdentity {}
impl Validate for AzureOAuth {}
impl Validate for AzureSdk {}
impl Validate for AzureCertificate {}
impl Validate for GoogleIamConfig {}

impl Validate for SigV4Config {
    fn check(&mut self) -> Result<(), Invalid> {
        let text =
            "must provide a AWS SigV4 Access key and Secret Key if credentials are specified in the SigV4 config";
        refuse(self.access_key.is_empty() != self.secret_key.is_empty(), text)?;

        let given = [
            ("external_id", !self.external_id.is_empty()),
            ("session_name", !self.session_name.is_empty()),
            ("tags", !self.tags.is_empty()),
        ];
        for (key, is_given) in given {
            refuse(is_given && self.role_arn.is_empty(), format!("{key} can only be used with role_arn"))?;
        }

        let name = &self.session_name;
        let is_name =
            (2..=64).contains(&name.len()) && name.chars().all(|c| c.is_ascii_alphanumeric() || "_+=,.@-".contains(c));
        let text = "session_name must match ^[\\w+=,.@-]{2,64}$ (2-64 alphanumeric and +=,.@- characters)";
        refuse(!name.is_empty() && !is_name, text)?;

        for (key, value) in &self.tags {
            refuse(key.is_empty(), "tag key must not be empty")?;
            refuse(key.len() > 128, format!("tag key {} exceeds maximum length of 128", quote(key)))?;
            refuse(value.len() > 256, format!("tag value for key {} exceeds maximum length of 256", quote(key)))?;
        }
        Ok(())
    }
}

impl Validate for AzureAdConfig {
    fn check(&mut self) -> Result<(), Invalid> {
        if self.cloud.is_empty() {
            self.cloud = "AzurePublic".into();
        }
        let is_known = matches!(self.cloud.as_str(), "AzurePublic" | "AzureGovernment" | "AzureChina");
        refuse(!is_known, "must provide a cloud in the Azure AD config")?;

        let ways = [
            self.managed_identity.is_some(),
            self.workload_identity.is_some(),
            self.oauth.is_some(),
            self.sdk.is_some(),
            self.certificate.is_some(),
        ];
        let ways = ways.into_iter().filter(|given| *given).count();
        let text = "must provide an Azure Managed Identity, Azure Workload Identity, Azure OAuth, Azure Certificate or Azure SDK \
                    in the Azure AD config";
        refuse(ways == 0, text)?;
        refuse(ways > 1, "cannot provide multiple authentication methods in the Azure AD config")?;

        self.check_ids()?;
        let is_scope =
            self.scope.chars().all(|c| c.is_ascii_alphanumeric() || c.is_ascii_whitespace() || "_:/.-".contains(c));
        refuse(!is_scope, "the provided scope contains invalid characters")
    }
}

impl AzureAdConfig {
    fn check_ids(&self) -> Result<(), Invalid> {
        let missing = |way: &str, key: &str, value: &str| {
            refuse(value.is_empty(), format!("must provide an Azure {way} {key} in the Azure AD config"))
        };
        let malformed = |way: &str, key: &str, value: &str| {
            refuse(!is_uuid(value), format!("the provided Azure {way} {key} is invalid"))
        };

        if let Some(managed) = self.managed_identity.as_ref().filter(|managed| !managed.client_id.is_empty()) {
            malformed("Managed Identity", "client_id", &managed.client_id)?;
        }

        if let Some(workload) = &self.workload_identity {
            for (key, value) in [("client_id", &workload.client_id), ("tenant_id", &workload.tenant_id)] {
                missing("Workload Identity", key, value)?;
                malformed("Workload Identity", key, value)?;
            }
        }

        if let Some(oauth) = &self.oauth {
            missing("OAuth", "client_id", &oauth.client_id)?;
            missing("OAuth", "client_secret", oauth.client_secret.expose())?;
            missing("OAuth", "tenant_id", &oauth.tenant_id)?;
            malformed("OAuth", "client_id", &oauth.client_id)?;
        }

        if let Some(certificate) = &self.certificate {
            missing("Certificate", "client_id", &certificate.client_id)?;
            missing("Certificate", "tenant_id", &certificate.tenant_id)?;
            missing("Certificate", "certificate_path", &certificate.certificate_path)?;
            malformed("Certificate", "client_id", &certificate.client_id)?;
        }
        Ok(())
    }
}

/// Returns whether a string is a UUID: `8-4-4-4-12` hexadecimal digits, optionally in braces, with a `urn:uuid:`
/// prefix, or without hyphens.
pub fn is_uuid(text: &str) -> bool {
    let bare = text.strip_prefix("urn:uuid:").unwrap_or(text);
    let bare = bare.strip_prefix('{').and_then(|bare| bare.strip_suffix('}')).unwrap_or(bare);
    let groups: Vec<usize> = bare.split('-').map(str::len).collect();
    matches!(groups.as_slice(), [8, 4, 4, 4, 12] | [32]) && bare.chars().all(|c| c.is_ascii_hexdigit() || c == '-')
}

//! Opens an S3 bucket, configured by the environment variables and files that the standard AWS tools read.

use std::sync::Arc;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::{ClientConfigKey, ClientOptions};
use pharos_fs::Disk;
use pharos_http_client::cloud::CloudError;
use pharos_http_client::cloud::aws::{self, ChainSettings, CredentialChain, Profile, is_true};
use reqwest::Url;
use tracing::warn;

use super::availability::BRIEF_RETRY_MAX;
use super::clients::{ClientSettings, Clients, Environment, system_ca_file};
use super::credentials::{AwsCredentials, clouds, context};
use super::multipart::MultipartConfig;
use super::transport::Connector;
use super::url_error::UrlError;
use super::variables::S3_ENDPOINT;

const DEFAULT_REGION: &str = "us-east-1";
/// The session name of assumed roles. A role's trust policy may depend on it.
const SESSION_NAME: &str = "WebIdentitySession";

pub(super) fn open(url: &str, bucket: &str, environment: &Environment) -> Result<Clients, UrlError> {
    let unusable = |source| UrlError::Credentials { url: url.to_owned(), source };
    let profile = Profile::selected(&clouds(environment), &Disk).map_err(unusable)?;
    let settings = Settings { environment, profile };

    let (builder, options) = settings.builder(bucket);
    let builder = builder.with_credentials(Arc::new(settings.credentials().map_err(unusable)?));
    let ca_file = settings.ca_file().or_else(|| system_ca_file(environment)).map(str::to_owned);

    let clients = Clients::open(url, environment, |ClientSettings { retry, timeout, connector }| {
        let timeout = timeout.filter(|_| !environment.contains_key("AWS_TIMEOUT"));
        let key = AmazonS3ConfigKey::Client(ClientConfigKey::Timeout);
        let builder = timeout.into_iter().fold(builder.clone(), |builder, it| builder.with_config(key, it));
        builder.with_retry(retry).with_http_connector(Connector { ca_file: ca_file.clone(), ..connector }).build()
    })?;

    // A listing of uploads is always signed, so it would look for credentials that do not exist.
    let multipart = (!settings.is_on("AWS_SKIP_SIGNATURE")).then(|| MultipartConfig {
        builder,
        connector: Connector { availability: Arc::clone(&clients.availability), retry_max: BRIEF_RETRY_MAX, ca_file },
        options,
        region: settings.region().to_owned(),
        is_requester_paying: settings.is_on("AWS_REQUEST_PAYER"),
    });
    Ok(Clients { multipart, ..clients })
}

/// The settings of the environment, which fall back to those of the profile.
struct Settings<'a> {
    environment: &'a Environment,
    profile: Profile,
}

impl Settings<'_> {
    fn get(&self, variables: &[&str], profile_key: &str) -> Option<&str> {
        let variable = variables.iter().find_map(|name| self.environment.get(*name)).map(String::as_str);
        variable.or(Some(self.profile.get(profile_key))).filter(|value| !value.is_empty())
    }

    fn is_on(&self, variable: &str) -> bool {
        self.environment.get(variable).is_some_and(|value| is_true(value))
    }

    fn region(&self) -> &str {
        self.get(&["AWS_REGION", "AWS_DEFAULT_REGION"], "region").unwrap_or(DEFAULT_REGION)
    }

    fn ca_file(&self) -> Option<&str> {
        self.get(&["AWS_CA_BUNDLE"], "ca_bundle")
    }

    /// Returns the endpoint that is set for all services, unless it is one of Amazon S3, which serves no STS.
    fn shared_endpoint(&self) -> Option<&str> {
        let is_amazons = |host: &str| [".amazonaws.com", ".amazonaws.com.cn"].iter().any(|it| host.ends_with(it));
        let endpoint = self.get(&["AWS_ENDPOINT_URL"], "endpoint_url");
        endpoint.filter(|it| Url::parse(it).is_ok_and(|url| !url.host_str().is_some_and(is_amazons)))
    }

    fn uses_fips(&self) -> bool {
        self.configured_endpoint().is_none()
            && self.get(&["AWS_USE_FIPS_ENDPOINT"], "use_fips_endpoint").is_some_and(is_true)
    }

    fn credentials(&self) -> Result<AwsCredentials, CloudError> {
        let proxy_url = self.environment.get("AWS_PROXY_URL").map(String::as_str);
        let settings = ChainSettings {
            region: self.region(),
            ca_file: self.ca_file(),
            proxy_url,
            shared_endpoint: self.shared_endpoint(),
        };
        let chain = CredentialChain::of_environment(settings, clouds(self.environment), context(self.environment))?;
        if !self.is_on("AWS_SKIP_SIGNATURE") {
            chain.check_environment()?;
        }
        Ok(AwsCredentials(chain.with_session_name(SESSION_NAME)))
    }

    /// Configures a builder. The options are returned separately because the builder does not expose them.
    fn builder(&self, bucket: &str) -> (AmazonS3Builder, ClientOptions) {
        let mut builder = AmazonS3Builder::new();
        let mut options = ClientOptions::new();
        for (name, value) in self.environment.iter().filter(|(name, _)| name.starts_with("AWS_")) {
            match name.to_ascii_lowercase().parse() {
                Ok(AmazonS3ConfigKey::Client(key)) => options = options.with_config(key, value),
                Ok(key) => builder = builder.with_config(key, value),
                // The variable is not a store setting, such as AWS_PAGER.
                Err(_) => {}
            }
        }

        let has = |name: &str| self.environment.contains_key(name);
        if has("AWS_SSE_KMS_KEY_ID") && !has("AWS_SERVER_SIDE_ENCRYPTION") {
            warn!("AWS_SSE_KMS_KEY_ID has no effect without AWS_SERVER_SIDE_ENCRYPTION=aws:kms");
        }

        if let Some(endpoint) = self.endpoint() {
            if endpoint.starts_with("http://") {
                options = options.with_allow_http(true);
            }
            // The FIPS endpoints do not accept the bucket in the path.
            let is_hosted = self.is_on("AWS_VIRTUAL_HOSTED_STYLE_REQUEST") || self.uses_fips();
            let hosted = virtual_hosted(&endpoint, bucket).filter(|_| is_hosted);
            builder = builder
                .with_virtual_hosted_style_request(hosted.is_some())
                .with_config(AmazonS3ConfigKey::S3Endpoint, hosted.unwrap_or(endpoint));
        }

        // The bucket is set last, because `object_store` also takes one from AWS_BUCKET and AWS_BUCKET_NAME.
        (builder.with_region(self.region()).with_bucket_name(bucket).with_client_options(options.clone()), options)
    }

    /// Returns the endpoint, unless it is the one that `object_store` derives from the region.
    fn endpoint(&self) -> Option<String> {
        let fips = || self.uses_fips().then(|| aws::endpoint("s3-fips", self.region()));
        let in_china = || self.region().starts_with("cn-").then(|| aws::endpoint("s3", self.region()));
        self.configured_endpoint().map(str::to_owned).or_else(fips).or_else(in_china)
    }

    fn configured_endpoint(&self) -> Option<&str> {
        self.get(S3_ENDPOINT, "endpoint_url")
    }
}

/// Returns the URL of a bucket in virtual-hosted style. An endpoint that already names the bucket is kept. Returns
/// `None` for an IP address, with which only path style works.
fn virtual_hosted(endpoint: &str, bucket: &str) -> Option<String> {
    let mut url = Url::parse(endpoint).ok()?;
    let prefix = format!("{bucket}.");
    let is_in_path = url.path().trim_end_matches('/').rsplit('/').next() == Some(bucket);
    if !is_in_path {
        let host = url.domain()?.to_owned();
        if host != bucket && !host.starts_with(&prefix) {
            url.set_host(Some(&(prefix + &host))).ok()?;
        }
    }
    Some(url.as_str().trim_end_matches('/').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configured(variables: &[(&str, &str)], key: AmazonS3ConfigKey) -> String {
        let environment = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let (builder, _) = Settings { environment: &environment, profile: Profile::default() }.builder("right");
        builder.get_config_value(&key).unwrap()
    }

    #[test]
    fn the_bucket_of_the_url_wins_over_the_environment() {
        for name in ["AWS_BUCKET", "AWS_BUCKET_NAME"] {
            assert_eq!(configured(&[(name, "other")], AmazonS3ConfigKey::Bucket), "right");
        }
    }

    #[test]
    fn regions_in_china_have_their_own_domain() {
        let endpoint = configured(&[("AWS_REGION", "cn-north-1")], AmazonS3ConfigKey::S3Endpoint);
        assert_eq!(endpoint, "https://s3.cn-north-1.amazonaws.com.cn/");
    }

    #[test]
    fn the_fips_endpoint_has_the_bucket_in_its_host_name() {
        let endpoint = configured(&[("AWS_USE_FIPS_ENDPOINT", "true")], AmazonS3ConfigKey::S3Endpoint);
        assert_eq!(endpoint, "https://right.s3-fips.us-east-1.amazonaws.com");
    }

    #[test]
    fn an_endpoint_of_amazon_s3_is_not_used_for_sts() {
        for (endpoint, is_shared) in [("https://s3.eu-west-1.amazonaws.com", false), ("https://store.example", true)] {
            let environment = [("AWS_ENDPOINT_URL".to_owned(), endpoint.to_owned())].into_iter().collect();
            let settings = Settings { environment: &environment, profile: Profile::default() };
            assert_eq!(settings.shared_endpoint().is_some(), is_shared, "{endpoint}");
        }
    }

    #[test]
    fn a_virtual_hosted_url_names_the_bucket_once() {
        for (endpoint, expected) in [
            ("https://store.example:9000/", Some("https://b.store.example:9000")),
            ("https://b.store.example", Some("https://b.store.example")),
            ("http://127.0.0.1:9000/b/", Some("http://127.0.0.1:9000/b")),
            ("http://127.0.0.1:9000", None),
        ] {
            assert_eq!(virtual_hosted(endpoint, "b").as_deref(), expected);
        }
    }
}

//! Opens an S3 bucket, configured by the environment variables and files that the standard AWS tools read.

use std::sync::Arc;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::{ClientConfigKey, ClientOptions};

use super::clients::{Clients, Environment};
use super::multipart::MultipartConfig;
use super::profile::{self, Credentials, ProfileError};
use super::url_error::UrlError;

/// The region that `object_store` uses if none is configured.
const DEFAULT_REGION: &str = "us-east-1";

pub(super) fn open(url: &str, bucket: &str, environment: &Environment) -> Result<Clients, UrlError> {
    let (builder, options) =
        configured(bucket, environment).map_err(|source| UrlError::Profile { url: url.to_owned(), source })?;
    let clients = Clients::open(url, |retry, timeout| {
        let timeout = timeout.filter(|_| !environment.contains_key("AWS_TIMEOUT"));
        let key = AmazonS3ConfigKey::Client(ClientConfigKey::Timeout);
        timeout.into_iter().fold(builder.clone(), |builder, it| builder.with_config(key, it)).with_retry(retry).build()
    })?;
    Ok(Clients { multipart: multipart_config(builder, options), ..clients })
}

/// Returns the settings for listing uploads, or `None` if requests are unsigned. A listing would then look for
/// credentials that do not exist.
fn multipart_config(builder: AmazonS3Builder, options: ClientOptions) -> Option<MultipartConfig> {
    // These are the strings that `object_store` parses as true.
    let is_on = |key| {
        let value = builder.get_config_value(&key).unwrap_or_default();
        ["1", "true", "on", "yes", "y"].iter().any(|word| value.eq_ignore_ascii_case(word))
    };
    if is_on(AmazonS3ConfigKey::SkipSignature) {
        return None;
    }
    let is_requester_paying = is_on(AmazonS3ConfigKey::RequestPayer);
    let region = builder.get_config_value(&AmazonS3ConfigKey::Region).unwrap_or_else(|| DEFAULT_REGION.to_owned());
    Some(MultipartConfig { builder, options, region, is_requester_paying })
}

/// Configures a builder from the environment, falling back to the profile. The options are returned separately because
/// the builder does not expose them.
fn configured(bucket: &str, environment: &Environment) -> Result<(AmazonS3Builder, ClientOptions), ProfileError> {
    let mut options = ClientOptions::new();
    let mut builder = AmazonS3Builder::new();
    let profile = profile::read(environment)?;
    let has = |names: &[&str]| names.iter().any(|name| environment.contains_key(*name));
    if let Some(region) = profile.region.filter(|_| !has(&["AWS_REGION", "AWS_DEFAULT_REGION"])) {
        builder = builder.with_region(region);
    }
    let mut endpoints: Vec<_> = profile.endpoint.into_iter().collect();
    if let Some(endpoint) = endpoints.first() {
        builder = builder.with_endpoint(endpoint);
    }
    for (name, value) in environment.iter().filter(|(name, _)| name.starts_with("AWS_")) {
        // Skip variables that are not store settings, such as AWS_PAGER.
        let Ok(key) = name.to_ascii_lowercase().parse::<AmazonS3ConfigKey>() else { continue };
        if matches!(key, AmazonS3ConfigKey::Endpoint | AmazonS3ConfigKey::S3Endpoint) {
            endpoints.push(value.clone());
        }
        match key {
            AmazonS3ConfigKey::Client(key) => options = options.with_config(key, value),
            key => builder = builder.with_config(key, value),
        }
    }
    if endpoints.iter().any(|endpoint| endpoint.starts_with("http://")) {
        options = options.with_allow_http(true);
    }
    // The bucket is set last, because `object_store` also takes one from AWS_BUCKET and AWS_BUCKET_NAME.
    let builder = builder.with_bucket_name(bucket).with_client_options(options.clone());
    let builder = match profile.credentials {
        Some(Credentials::Keys { id, secret, token }) => {
            let builder = builder.with_access_key_id(id).with_secret_access_key(secret);
            token.into_iter().fold(builder, AmazonS3Builder::with_token)
        }
        Some(Credentials::Command(command)) => builder.with_credentials(Arc::new(command)),
        None => builder,
    };
    Ok((builder, options))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bucket_of_the_url_wins_over_the_environment() {
        for name in ["AWS_BUCKET", "AWS_BUCKET_NAME"] {
            let variables = [(name, "other"), ("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b")];
            let environment = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
            let (builder, _) = configured("right", &environment).unwrap();
            assert_eq!(builder.get_config_value(&AmazonS3ConfigKey::Bucket).as_deref(), Some("right"));
        }
    }
}

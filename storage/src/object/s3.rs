//! Opens a bucket of an S3 service by the variables and files that the usual tools read.

use std::sync::Arc;

use object_store::ClientConfigKey;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};

use super::clients::{Clients, Environment};
use super::profile::{self, Credentials, ProfileError};
use super::url::UrlError;

pub(super) fn open(url: &str, bucket: &str, environment: &Environment) -> Result<Clients, UrlError> {
    let builder =
        configured(bucket, environment).map_err(|source| UrlError::Profile { url: url.to_owned(), source })?;
    Clients::open(url, |retry, timeout| {
        let timeout = timeout.filter(|_| !environment.contains_key("AWS_TIMEOUT"));
        let key = AmazonS3ConfigKey::Client(ClientConfigKey::Timeout);
        timeout.into_iter().fold(builder.clone(), |builder, it| builder.with_config(key, it)).with_retry(retry).build()
    })
}

/// What the variables say, and where they say nothing, the profile.
fn configured(bucket: &str, environment: &Environment) -> Result<AmazonS3Builder, ProfileError> {
    let mut builder = AmazonS3Builder::new().with_bucket_name(bucket);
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
        // Variables that are not the store's (AWS_PAGER) are no keys.
        let Ok(key) = name.to_ascii_lowercase().parse::<AmazonS3ConfigKey>() else { continue };
        if matches!(key, AmazonS3ConfigKey::Endpoint | AmazonS3ConfigKey::S3Endpoint) {
            endpoints.push(value.clone());
        }
        builder = builder.with_config(key, value);
    }
    if endpoints.iter().any(|endpoint| endpoint.starts_with("http://")) {
        builder = builder.with_allow_http(true);
    }
    Ok(match profile.credentials {
        Some(Credentials::Keys { id, secret, token }) => {
            let builder = builder.with_access_key_id(id).with_secret_access_key(secret);
            token.into_iter().fold(builder, AmazonS3Builder::with_token)
        }
        Some(Credentials::Command(command)) => builder.with_credentials(Arc::new(command)),
        None => builder,
    })
}

//! Opens a Google Cloud Storage bucket, configured by the `GOOGLE_*` environment variables.

use std::sync::Arc;

use object_store::ClientConfigKey;
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use pharos_http_client::cloud::google::GoogleTokens;

use super::clients::{ClientSettings, Clients, Environment};
use super::credentials::{GoogleCredentials, clouds, context};
use super::url_error::UrlError;

const SCOPE: &str = "https://www.googleapis.com/auth/devstorage.read_write";

pub(super) fn open(url: &str, bucket: &str, environment: &Environment) -> Result<Clients, UrlError> {
    let tokens = GoogleTokens::new("", SCOPE, clouds(environment), context(environment));
    let tokens = tokens.map_err(|error| UrlError::Credentials { url: url.to_owned(), source: error.into() })?;
    // `object_store` supports all other kinds of credentials by itself.
    let federated = tokens.is_federated().then(|| Arc::new(GoogleCredentials(tokens)));

    Clients::open(url, environment, |ClientSettings { retry, timeout, connector }| {
        let mut builder = GoogleCloudStorageBuilder::new().with_retry(retry).with_http_connector(connector);
        if let Some(timeout) = timeout {
            builder = builder.with_config(GoogleConfigKey::Client(ClientConfigKey::Timeout), timeout);
        }
        for (name, value) in environment.iter().filter(|(name, _)| name.starts_with("GOOGLE_")) {
            // Skip variables that are not store settings, such as GOOGLE_CLOUD_PROJECT.
            let Ok(key) = name.to_ascii_lowercase().parse() else { continue };
            builder = builder.with_config(key, value);
        }

        let account_keys = [GoogleConfigKey::ServiceAccount, GoogleConfigKey::ServiceAccountKey];
        let has_account = account_keys.iter().any(|key| builder.get_config_value(key).is_some());
        if let Some(credentials) = federated.clone().filter(|_| !has_account) {
            builder = builder.with_credentials(credentials);
        }
        builder.with_bucket_name(bucket).build()
    })
}

//! Opens a Google Cloud Storage bucket, configured by the `GOOGLE_*` environment variables.

use object_store::ClientConfigKey;
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};

use super::clients::{Clients, Environment};
use super::url_error::UrlError;

pub(super) fn open(url: &str, bucket: &str, environment: &Environment) -> Result<Clients, UrlError> {
    Clients::open(url, |retry, timeout| {
        let mut builder = GoogleCloudStorageBuilder::new().with_retry(retry);
        if let Some(timeout) = timeout {
            builder = builder.with_config(GoogleConfigKey::Client(ClientConfigKey::Timeout), timeout);
        }
        for (name, value) in environment.iter().filter(|(name, _)| name.starts_with("GOOGLE_")) {
            // Skip variables that are not store settings, such as GOOGLE_CLOUD_PROJECT.
            let Ok(key) = name.to_ascii_lowercase().parse() else { continue };
            builder = builder.with_config(key, value);
        }
        builder.with_bucket_name(bucket).build()
    })
}

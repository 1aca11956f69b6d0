//! Opens a bucket of Google Cloud Storage by the `GOOGLE_*` variables.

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
            // Variables that are not the store's (GOOGLE_CLOUD_PROJECT) are no keys.
            let Ok(key) = name.to_ascii_lowercase().parse() else { continue };
            builder = builder.with_config(key, value);
        }
        builder.with_bucket_name(bucket).build()
    })
}

//! Opens an Azure Blob Storage container, configured by the `AZURE_*` environment variables.

use object_store::ClientConfigKey;
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};

use super::clients::{ClientSettings, Clients, Environment};
use super::url_error::UrlError;

pub(super) fn open(url: &str, container: &str, environment: &Environment) -> Result<Clients, UrlError> {
    Clients::open(url, environment, |ClientSettings { retry, timeout, connector }| {
        let mut builder = MicrosoftAzureBuilder::new().with_retry(retry).with_http_connector(connector);
        if let Some(timeout) = timeout {
            builder = builder.with_config(AzureConfigKey::Client(ClientConfigKey::Timeout), timeout);
        }
        for (name, value) in environment {
            let Some(key) = key_of(name) else { continue };
            if key == AzureConfigKey::Endpoint && value.starts_with("http://") {
                builder = builder.with_allow_http(true);
            }
            builder = builder.with_config(key, value);
        }
        builder.with_container_name(container).build()
    })
}

fn key_of(variable: &str) -> Option<AzureConfigKey> {
    match variable {
        // These are the names that the `az` CLI uses.
        "AZURE_STORAGE_ACCOUNT" => Some(AzureConfigKey::AccountName),
        "AZURE_STORAGE_KEY" => Some(AzureConfigKey::AccessKey),
        "IDENTITY_ENDPOINT" => Some(AzureConfigKey::MsiEndpoint),
        name if name.starts_with("AZURE_") => name.to_ascii_lowercase().parse().ok(),
        _ => None,
    }
}

//! Validates the HTTP clients of a configuration before it takes effect, so that it is applied either completely or not
//! at all.

use pharos_config::{HttpClientConfig, Loaded};
use pharos_model::labels::quote;

use super::{ClientContext, ClientError, HttpClient};

/// The error for an HTTP client that cannot be built, with the section that configures it.
#[derive(Debug, thiserror::Error)]
#[error("{owner}: {source}")]
pub struct ConfiguredClientError {
    /// The name of the job or of the `alertmanagers` entry.
    pub owner: String,
    pub source: ClientError,
}

/// Builds the clients of all jobs and Alertmanagers and of their HTTP discovery, which reads certificates and checks
/// proxies. Credential files are read for each request, so they may still be missing.
pub fn check_clients(loaded: &Loaded, context: &ClientContext) -> Result<(), ConfiguredClientError> {
    each_client(loaded, context, |_| Ok(()))
}

/// Like [`check_clients`], but also reads the credential files.
pub fn check_clients_and_credentials(loaded: &Loaded, context: &ClientContext) -> Result<(), ConfiguredClientError> {
    each_client(loaded, context, HttpClient::read_credentials)
}

fn each_client(
    loaded: &Loaded,
    context: &ClientContext,
    look: impl Fn(&HttpClient) -> Result<(), ClientError>,
) -> Result<(), ConfiguredClientError> {
    let try_one = |config: &HttpClientConfig| look(&HttpClient::new(config.clone(), context.clone())?);
    for job in &loaded.scrape_configs {
        let owned = |source| ConfiguredClientError { owner: format!("job {}", quote(&job.job_name)), source };
        job.http_clients().try_for_each(try_one).map_err(owned)?;
    }
    for (i, config) in loaded.config.alerting.alertmanagers.iter().enumerate() {
        let owned = |source| ConfiguredClientError { owner: format!("alerting.alertmanagers[{i}]"), source };
        config.http_clients().try_for_each(try_one).map_err(owned)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use pharos_config::{ConfigText, Defaults, load_text};
    use pharos_fs::Disk;
    use pharos_model::clock::SystemClock;

    use super::*;

    #[test]
    fn a_client_that_cannot_be_made_is_named_by_its_owner() {
        let context = ClientContext {
            fs: std::sync::Arc::new(Disk),
            clock: std::sync::Arc::new(SystemClock::default()),
            proxies: Default::default(),
            user_agent: http::HeaderValue::from_static("Pharos/test"),
            servers: None,
        };
        let client = "tls_config: {ca_file: /nowhere}";
        for (text, owner) in [
            (format!("scrape_configs: [{{job_name: a, {client}}}]"), "job \"a\": "),
            (format!("alerting: {{alertmanagers: [{{}}, {{{client}}}]}}"), "alerting.alertmanagers[1]: "),
        ] {
            let text = ConfigText { name: Path::new("p.yml"), dir: Path::new(""), text };
            let loaded = load_text(text, &Disk, &|_| None, Defaults::default()).unwrap();
            let error = check_clients(&loaded, &context).unwrap_err().to_string();
            assert!(error.starts_with(owner), "{error}");
        }
    }
}

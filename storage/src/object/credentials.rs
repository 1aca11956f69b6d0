//! Provides `object_store` with the cloud credentials that the rest of Pharos uses.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use http::HeaderValue;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use object_store::gcp::GcpCredential;
use pharos_fs::Disk;
use pharos_http_client::cloud::aws::CredentialChain;
use pharos_http_client::cloud::google::GoogleTokens;
use pharos_http_client::cloud::{CloudError, Clouds};
use pharos_http_client::{ClientContext, EnvironmentProxies};
use pharos_model::clock::SystemClock;
use tokio::time::{Instant, sleep};

use super::availability::BRIEF_RETRY_MAX;
use super::clients::Environment;

const RETRY_PAUSE: Duration = Duration::from_millis(500);

pub(super) fn clouds(environment: &Environment) -> Clouds {
    Clouds::of_process(|name| environment.get(name).cloned())
}

pub(super) fn context(environment: &Environment) -> ClientContext {
    ClientContext {
        fs: Arc::new(Disk),
        clock: Arc::new(SystemClock::default()),
        proxies: EnvironmentProxies::from_lookup(|name| environment.get(name).cloned()),
        user_agent: HeaderValue::from_static("Pharos"),
        servers: None,
    }
}

#[derive(Debug)]
pub(super) struct AwsCredentials(pub CredentialChain);

#[async_trait]
impl CredentialProvider for AwsCredentials {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let keys = with_retries("S3", || self.0.keys()).await?;
        let token = (!keys.token.is_empty()).then(|| keys.token.expose().to_owned());
        Ok(Arc::new(AwsCredential { secret_key: keys.secret.expose().to_owned(), key_id: keys.id, token }))
    }
}

#[derive(Debug)]
pub(super) struct GoogleCredentials(pub GoogleTokens);

#[async_trait]
impl CredentialProvider for GoogleCredentials {
    type Credential = GcpCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<GcpCredential>> {
        let token = with_retries("GCS", || self.0.token()).await?;
        Ok(Arc::new(GcpCredential { bearer: token.expose().to_owned() }))
    }
}

/// Retries a lookup briefly, because credential services throttle, and may start later than this process.
async fn with_retries<T, F: Future<Output = Result<T, CloudError>>>(
    store: &'static str,
    look_up: impl Fn() -> F,
) -> object_store::Result<T> {
    let deadline = Instant::now() + BRIEF_RETRY_MAX;
    loop {
        match look_up().await {
            Ok(found) => return Ok(found),
            Err(error) if Instant::now() >= deadline => {
                return Err(object_store::Error::Generic { store, source: Box::new(error) });
            }
            Err(_) => {}
        }
        sleep(RETRY_PAUSE).await;
    }
}

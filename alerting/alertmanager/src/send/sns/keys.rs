//! AWS credentials for SNS, from the same chain that service discovery and the object store use.

use parking_lot::Mutex;
use pharos_http_client::ClientError;
use pharos_http_client::cloud::CloudError;
use pharos_http_client::cloud::aws::{CredentialChain, Keys};

use crate::config::Sns;
use crate::send::{FailureReason, SendResult, SenderOptions};

/// The region and keys that a request is signed with.
#[derive(Clone, Debug, Default)]
pub(super) struct Identity {
    pub(super) region: String,
    pub(super) keys: Keys,
}

#[derive(Debug)]
pub(super) struct Credentials {
    /// An error means that `http_config` is unusable, in which case the sender's own client cannot be built either.
    /// An untrusted configuration has no chain, because that would find the credentials of the node.
    chain: Option<Result<CredentialChain, ClientError>>,
    current: Mutex<Identity>,
}

impl Credentials {
    pub(super) fn new(config: &Sns, options: &SenderOptions) -> Self {
        if options.firewall.is_some() {
            let sigv4 = &config.sigv4;
            let keys =
                Keys { id: sigv4.access_key.expose().to_owned(), secret: sigv4.secret_key.clone(), ..Keys::default() };
            return Self { chain: None, current: Mutex::new(Identity { region: sigv4.region.clone(), keys }) };
        }
        let names = [&*config.sigv4.session_name, options.clouds.variable("AWS_ROLE_SESSION_NAME")];
        let session_name = names.into_iter().find(|name| !name.is_empty()).unwrap_or("alertmanager");
        let http = config.http_config.clone().unwrap_or_default();
        let chain = CredentialChain::new(config.sigv4.clone(), http, options.clouds.clone(), options.http.clone());
        Self { chain: Some(chain.map(|chain| chain.with_session_name(session_name))), current: Mutex::default() }
    }

    /// Looks up the identity that [`Self::current`] returns.
    pub(super) async fn refresh(&self) -> Result<(), SendResult> {
        let Some(chain) = &self.chain else { return Ok(()) };
        let chain = chain.as_ref().map_err(|error| SendResult::later(FailureReason::Other, error.to_string()))?;
        let region = chain.region().await.map_err(failure)?;
        let keys = chain.keys().await.map_err(failure)?;
        *self.current.lock() = Identity { region, keys };
        Ok(())
    }

    pub(super) fn current(&self) -> Identity {
        self.current.lock().clone()
    }
}

/// Every failure is retried, because the notification has not been sent, and a credential service may recover.
fn failure(error: CloudError) -> SendResult {
    SendResult::later(FailureReason::AuthError, error.to_string())
}

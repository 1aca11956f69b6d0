//! Asks a member for the cluster's settings and key.
//!
//! The token is sent only to a server with a certificate of the authority that it pins. It gets the settings, which name
//! the object store. The key follows once the node has shown the mark that it found there.

use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use pharos_authority::{JoinToken, JoinTokenError, RecoveryKey, Settings};
use pharos_model::Clock as _;
use pharos_model::clock::SystemClock;
use pharos_model::redact;
use pharos_node::joining::{Invitation, STORE_MARK_HEADER};
use serde_json::Value;

use super::store_claim;
use crate::eprint_line;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// `store` replaces the cluster's URL of the object store. It waits for the member until the token expires.
pub(super) fn fetch(token: &JoinToken, store: Option<&str>) -> anyhow::Result<(RecoveryKey, Settings)> {
    let member = Member::new(token)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let invitation = runtime.block_on(Box::pin(member.invitation(store)))?;

    let key = RecoveryKey::parse(&invitation.recovery_key.context("the member has not sent the key")?)?;
    Ok((key, Settings { flags: invitation.flags, detected_ip: None }))
}

struct Member<'a> {
    token: &'a JoinToken,
    http: reqwest::Client,
}

impl<'a> Member<'a> {
    fn new(token: &'a JoinToken) -> anyhow::Result<Self> {
        let http = reqwest::Client::builder()
            .tls_built_in_root_certs(false)
            .add_root_certificate(reqwest::Certificate::from_pem(token.trust_anchor()?.as_bytes())?)
            .redirect(reqwest::redirect::Policy::none())
            .no_proxy()
            .timeout(REQUEST_TIMEOUT);
        Ok(Self { token, http: http.build()? })
    }

    async fn invitation(&self, store: Option<&str>) -> anyhow::Result<Invitation> {
        let first = self.ask(None).await?;
        if first.recovery_key.is_some() {
            return Ok(first);
        }

        let store = store.or(first.flags.get("object-store").map(String::as_str));
        let store = store.context("the member has not named its object store")?;
        let Some(claim) = store_claim::read(store).await? else {
            bail!("on this machine, the object store {store} does not have the data of the cluster");
        };
        self.ask(Some(&claim.mark)).await
    }

    async fn ask(&self, mark: Option<&str>) -> anyhow::Result<Invitation> {
        let mut shown = String::new();
        loop {
            let obstacle = match self.attempt(mark).await? {
                Ok(invitation) => return Ok(invitation),
                Err(obstacle) => format!("cannot join through {}: {obstacle}", self.token.address),
            };
            if SystemClock::default().now_ms() >= self.token.expires_ms {
                return Err(anyhow!(obstacle).context(JoinTokenError::Expired(self.token.expires_ms)));
            }

            if obstacle != shown {
                eprint_line(redact::urls_in(&format!("{obstacle}; retrying until the token expires")));
                shown = obstacle;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// The inner error is an obstacle that may pass, such as a member that is still starting.
    async fn attempt(&self, mark: Option<&str>) -> anyhow::Result<Result<Invitation, String>> {
        let address = &self.token.address;
        let mut request = self.http.post(format!("https://{address}/api/v1/cluster/join"));
        if let Some(mark) = mark {
            request = request.header(STORE_MARK_HEADER, mark);
        }

        let exchange = async {
            let response = request.bearer_auth(self.token.expose()).send().await?;
            anyhow::Ok((response.status(), response.text().await?))
        };
        let (status, text) = match exchange.await.map_err(|error| error.root_cause().to_string()) {
            Ok(response) => response,
            // The client does not expose the errors of rustls as types.
            Err(cause) if cause.contains("UnknownIssuer") || cause.contains("InvalidContentType") => {
                bail!("the join token belongs to another cluster than the server at {address}, which was not sent it");
            }
            Err(cause) => return Ok(Err(cause)),
        };
        if status.is_server_error() {
            return Ok(Err(text.trim().to_owned()));
        }

        let response: Value = serde_json::from_str(&text).with_context(|| format!("{address} returned {status}"))?;
        if let Some(reason) = response["error"].as_str() {
            bail!("{address} has refused this node: {reason}");
        }
        Ok(Ok(serde_json::from_value(response["data"].clone())?))
    }
}

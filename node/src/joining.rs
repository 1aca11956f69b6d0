//! What a running node does for a cluster that `--init` has created: it issues join tokens, hands the key to new nodes,
//! and writes the first `auth.yml`.

use std::fmt;
use std::time::Duration;

use pharos_auth::AUTH_DOCUMENT;
use pharos_authority::{Folder, JoinToken, JoinTokenError, RecoveryKey, SecretFile};
use pharos_cluster::meta::DocumentError;
use pharos_model::TimestampMs;
use pharos_watch::Latest;
use serde::{Deserialize, Serialize};
use tracing::warn;

use crate::flags::{FlagValues, SHARED_FLAGS, ServerFlags};
use crate::{App, Node};

pub const TOKEN_LIFETIME_DEFAULT: Duration = Duration::from_secs(3600);
/// A token cannot be revoked.
pub const TOKEN_LIFETIME_MAX: Duration = Duration::from_secs(7 * 24 * 3600);
/// The header in which a new node shows the mark that it has read in the object store.
pub const STORE_MARK_HEADER: &str = "x-pharos-store-mark";

/// What a member gives to the holder of a valid token.
#[derive(Serialize, Deserialize)]
pub struct Invitation {
    pub flags: FlagValues,
    /// `None` until the node has shown that it can read the object store.
    pub recovery_key: Option<String>,
}

impl fmt::Debug for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Invitation").finish_non_exhaustive()
    }
}

#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    #[error("this cluster was not created with --init, so it has no join tokens: add nodes with --cluster.join")]
    NoKey,
    #[error(
        "a token cannot name this node, because it has its own --web.config.file: ask another node, or start the new \
         one with --recovery-key-file and --cluster.join"
    )]
    OwnWebCertificate,
    #[error(transparent)]
    Token(#[from] JoinTokenError),
    #[error("the object store of the new node belongs to another cluster")]
    OtherStore,
}

/// Returns a token that names this node.
pub fn issue_token(flags: &ServerFlags, now_ms: TimestampMs, lifetime: Duration) -> Result<JoinToken, JoinError> {
    let key = flags.recovery_key.as_ref().ok_or(JoinError::NoKey)?;
    if flags.web_config_file != Some(Folder::in_storage_path(&flags.node.storage_path).path(SecretFile::WebConfig)) {
        return Err(JoinError::OwnWebCertificate);
    }

    let expires_ms = now_ms.saturating_add(lifetime.as_millis() as i64);
    Ok(JoinToken::issue(key, flags.web_address(flags.advertised_host()), expires_ms))
}

impl App {
    /// Responds to a node that wants to join. `mark` is what it has read in the object store. This changes nothing.
    pub fn invite(&self, token: &str, mark: Option<&str>) -> Result<Invitation, JoinError> {
        let key = self.flags.recovery_key.as_ref().ok_or(JoinError::NoKey)?;
        JoinToken::parse(token)?.verify(key, self.clock.now_ms())?;

        let is_trusted = match mark {
            Some(mark) if self.node.meta().store().as_deref() == Some(mark) => true,
            Some(_) => return Err(JoinError::OtherStore),
            // An outage of the bucket must not keep a cluster from replacing a node.
            None => self.node.cluster.health().object_store_error.is_some(),
        };

        let topology = self.node.meta().topology().latest();
        let members = Vec::from_iter(topology.active().map(|member| member.spec.peer.as_str()));
        let mut flags = FlagValues::from(SHARED_FLAGS.map(|name| (name.to_owned(), self.flags.texts[name].clone())));
        flags.insert("cluster.join".to_owned(), members.join(","));
        Ok(Invitation { flags, recovery_key: is_trusted.then(|| key.expose().to_owned()) })
    }
}

/// Writes `auth.yml` if the cluster has never had one. Until then, `--auth.required` refuses all requests.
pub(crate) async fn write_first_policy(node: &Node, key: &RecoveryKey) {
    if node.meta().documents().latest().get(AUTH_DOCUMENT).is_some() {
        return;
    }

    let written = node.meta().put_document(AUTH_DOCUMENT, 0, key.first_policy(), node.clock().now_ms()).await;
    // The other errors mean that the document exists, and has not reached this node yet.
    if let Err(DocumentError::Meta(error)) = written {
        warn!(%error, "cannot write the first auth.yml. If requests get 503, restart this node");
    }
}

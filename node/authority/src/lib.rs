//! The credentials of a cluster that `pharos server --init` has created.
//!
//! Such a cluster has one secret, its [`RecoveryKey`], which every node holds. Certificates, join tokens and the first
//! access tokens follow from it, so a node needs neither a peer nor the object store to start. See
//! `docs/adr/0090-one-key.md` and `docs/format/secrets.md`.

mod certificate;
mod checked_text;
mod folder;
mod join_token;
mod recovery_key;

pub use certificate::{CertificateRequest, is_renewal_due};
pub use folder::{Folder, FolderError, SecretFile, Settings, write_private};
pub use join_token::{JoinToken, JoinTokenError};
pub use recovery_key::{MalformedKey, RecoveryKey};

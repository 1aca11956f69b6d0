//! Raises the protocol version of a cluster that was stopped on a release before the previous one.
//!
//! No data is rewritten, because every stored format stays readable. But this release writes only current formats, so
//! only the metadata group runs until the version is raised and recorded in the directory. Up to then, the node talks only
//! to this release, and the old one can still open its directory.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use pharos_model::causes::with_causes;
use pharos_watch::Latest;
use tracing::info;

use super::{ClusterOptions, NodeError};
use crate::meta::{MetaClient, MetaError};

/// The pause between two attempts to raise the version.
const RETRY: Duration = Duration::from_millis(500);

/// Looks for the other members. Fails if they have removed this node, or if one refuses it, as an older release does.
pub type FindMembers = Arc<dyn Fn() -> BoxFuture<'static, Result<(), NodeError>> + Send + Sync>;

/// Returns once a version that this node speaks is in effect, or after [`ClusterOptions::migration_wait_max`].
pub(super) async fn migrate(meta: &MetaClient, options: &ClusterOptions) -> Result<(), NodeError> {
    match options.migration_wait_max {
        None => wait_for_protocol(meta, options).await,
        Some(Duration::ZERO) => Ok(()),
        Some(wait_max) => tokio::time::timeout(wait_max, wait_for_protocol(meta, options)).await.unwrap_or(Ok(())),
    }
}

async fn wait_for_protocol(meta: &MetaClient, options: &ClusterOptions) -> Result<(), NodeError> {
    while meta.topology().latest().protocol() < options.spoken.oldest {
        (options.find_members)().await?;

        if let Err(error) = raise_protocol(meta, options).await {
            info!(
                reason = with_causes(&error),
                "the data is of an earlier release: waiting until a quorum of the nodes runs this one"
            );
            tokio::time::sleep(RETRY).await;
        }
    }
    Ok(())
}

async fn raise_protocol(meta: &MetaClient, options: &ClusterOptions) -> Result<(), MetaError> {
    // This node may just have missed the rise to the previous release, whose nodes must not be locked out.
    let topology = meta.read_topology().await?;
    if topology.protocol() >= options.spoken.oldest {
        return Ok(());
    }

    // Absent members are not asked, because they can only return with this release.
    let members: BTreeSet<_> = topology.current_members().map(|member| member.spec.id).collect();
    meta.raise_protocol(options.spoken.newest, members).await?;
    meta.read_topology().await.map(drop)
}

//! Service discovery for ZooKeeper. Each node below the configured paths that describes a target becomes a target
//! group.
//!
//! All nodes are read once per session, and after that only those that change. When a session is lost, the targets are
//! kept until a new session has read everything. A path that does not exist has no targets, but is still watched.

mod members;
mod session;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use pharos_config::TargetGroup;
use pharos_config::discovery::{NerveSdConfig, ServersetSdConfig};
use pharos_model::LabelSet;
use tracing::error;

use session::{RequestKind, Session, SessionError, take_bytes, take_names};

use super::DiscoveryOptions;
use super::discoverer::{Discoverer, DiscovererError, Reporter};
use super::labels::group;

/// Delay before retrying after all servers have failed.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

pub(super) type ServersetDiscovery = ZookeeperDiscovery<ServersetSdConfig>;
pub(super) type NerveDiscovery = ZookeeperDiscovery<NerveSdConfig>;

/// A format in which a node's data describes a target.
pub(super) trait Format: Clone + Send + Sync + 'static {
    const NAME: &'static str;

    /// Returns the servers, the paths and the session timeout.
    fn servers(&self) -> (&[String], &[String], Duration);
    /// Parses a node's data as a target. Returns `None` if the data is not in this format.
    fn target(path: &str, data: &[u8]) -> Option<(String, LabelSet)>;
}

pub(super) struct ZookeeperDiscovery<C> {
    config: C,
}

/// The known nodes by path, each with its target group if it describes a target.
type Nodes = BTreeMap<String, Option<Arc<TargetGroup>>>;

impl<C: Format> Discoverer for ZookeeperDiscovery<C> {
    type Config = C;
    const NAME: &'static str = C::NAME;

    fn new(config: C, _: &DiscoveryOptions) -> Result<Self, DiscovererError> {
        Ok(Self { config })
    }

    async fn run(self, reporter: Reporter) {
        let failures = reporter.options.metrics.refresh_failures.with_label_values(&[C::NAME, &reporter.job]);
        let (servers, paths, timeout) = self.config.servers();
        loop {
            for server in servers {
                let Err(error) = follow::<C>(server, paths, timeout, &reporter).await else { return };
                failures.inc();
                error!(job = reporter.job, discovery = C::NAME, server, %error, "ZooKeeper session failed, keeping the current targets");
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

/// Reports the targets on one server. Returns an error when the session is lost, and `Ok` when the receiver is gone.
async fn follow<C: Format>(
    server: &str,
    paths: &[String],
    timeout: Duration,
    reporter: &Reporter,
) -> Result<(), SessionError> {
    let mut session = Session::open(server, timeout).await?;
    let mut nodes = Nodes::new();
    let mut changed = paths.to_vec();
    loop {
        read::<C>(&mut session, changed, paths, &mut nodes).await?;
        if !reporter.report(nodes.values().flatten().cloned().collect()).await {
            return Ok(());
        }
        changed = session.changed().await?;
    }
}

/// Rereads the `changed` nodes, and any of their descendants that are not known yet.
async fn read<C: Format>(
    session: &mut Session,
    changed: Vec<String>,
    roots: &[String],
    nodes: &mut Nodes,
) -> Result<(), SessionError> {
    let mut next: BTreeSet<String> = changed.into_iter().collect();
    while !next.is_empty() {
        let paths: Vec<String> = std::mem::take(&mut next).into_iter().collect();
        let data = session.request(RequestKind::Data, &paths).await?;
        let children = session.request(RequestKind::Children, &paths).await?;

        for ((path, data), children) in paths.into_iter().zip(data).zip(children) {
            let (Some(mut data), Some(mut children)) = (data, children) else {
                forget(nodes, &path);
                // The watch on the parent reports when the node is recreated, but the parent of a configured path may
                // not be watched.
                if roots.contains(&path)
                    && session.request(RequestKind::Exists, std::slice::from_ref(&path)).await?[0].is_some()
                {
                    next.insert(path);
                }
                continue;
            };

            let target = C::target(&path, &take_bytes(&mut data)?);
            let found = target.map(|target| group(&path, vec![target]));
            let node = nodes.entry(path.clone()).or_default();
            // An unchanged group keeps its `Arc`.
            if node.as_deref() != found.as_ref() {
                *node = found.map(Arc::new);
            }

            let above: &str = if path == "/" { "" } else { &path };
            let children = take_names(&mut children)?.into_iter().map(|name| format!("{above}/{name}"));
            let children: BTreeSet<String> = children.collect();
            let is_child = |known: &&String| !known[above.len() + 1..].contains('/');
            let gone = below(nodes, above).filter(is_child).filter(|known| !children.contains(*known));
            gone.cloned().collect::<Vec<_>>().iter().for_each(|gone| forget(nodes, gone));
            next.extend(children.into_iter().filter(|child| !nodes.contains_key(child)));
        }
    }

    Ok(())
}

/// Returns the known descendants of `path`.
fn below<'n>(nodes: &'n Nodes, path: &str) -> impl Iterator<Item = &'n String> + use<'n> {
    let start = format!("{path}/");
    let first = (Bound::Excluded(start.clone()), Bound::Unbounded);
    nodes.range(first).map(|(known, _)| known).take_while(move |known| known.starts_with(&start))
}

/// Removes a node and its descendants.
fn forget(nodes: &mut Nodes, path: &str) {
    let gone: Vec<String> = below(nodes, path).cloned().collect();
    gone.iter().for_each(|gone| _ = nodes.remove(gone));
    nodes.remove(path);
}

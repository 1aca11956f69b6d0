//! Targets from ZooKeeper: each node below the configured paths that says of a target is a group.
//!
//! All nodes are read once for each session, then those that have changed. When a session ends, the targets stay until another one has
//! read everything. A path that is not there has no targets, and is watched too.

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

use session::{Question, Session, SessionError, take_bytes, take_names};

use super::DiscoveryOptions;
use super::discoverer::{Discoverer, DiscovererError, Reporter};
use super::labels::group;

/// Pause after all servers have failed.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

pub(super) type ServersetDiscovery = ZookeeperDiscovery<ServersetSdConfig>;
pub(super) type NerveDiscovery = ZookeeperDiscovery<NerveSdConfig>;

/// How the data of a node says what a target is.
pub(super) trait Format: Clone + Send + Sync + 'static {
    const NAME: &'static str;

    /// The servers, the paths, and how long a session outlives its connection.
    fn servers(&self) -> (&[String], &[String], Duration);
    /// `None` for other data.
    fn target(path: &str, data: &[u8]) -> Option<(String, LabelSet)>;
}

pub(super) struct ZookeeperDiscovery<C> {
    config: C,
}

/// The nodes that are known, by path, with the group of those that are targets.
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
                error!(job = reporter.job, discovery = C::NAME, server, %error, "lost ZooKeeper, targets stay as they are");
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

/// Reports what a server has until the session ends, which is an error, or nobody listens.
async fn follow<C: Format>(
    server: &str,
    paths: &[String],
    timeout: Duration,
    reporter: &Reporter,
) -> Result<(), SessionError> {
    let mut session = Session::open(server, timeout).await?;
    let (mut nodes, mut changed) = (Nodes::new(), paths.to_vec());
    loop {
        read::<C>(&mut session, changed, paths, &mut nodes).await?;
        if !reporter.report(nodes.values().flatten().cloned().collect()).await {
            return Ok(());
        }
        changed = session.changed().await?;
    }
}

/// Reads nodes anew, and those below them that are not known yet.
async fn read<C: Format>(
    session: &mut Session,
    changed: Vec<String>,
    roots: &[String],
    nodes: &mut Nodes,
) -> Result<(), SessionError> {
    let mut next: BTreeSet<String> = changed.into_iter().collect();
    while !next.is_empty() {
        let paths: Vec<String> = std::mem::take(&mut next).into_iter().collect();
        let data = session.ask(Question::Data, &paths).await?;
        let children = session.ask(Question::Children, &paths).await?;
        for ((path, data), children) in paths.into_iter().zip(data).zip(children) {
            let (Some(mut data), Some(mut children)) = (data, children) else {
                forget(nodes, &path);
                // Its parent tells when it is there again; a path that is configured may have none.
                if roots.contains(&path)
                    && session.ask(Question::Exists, std::slice::from_ref(&path)).await?[0].is_some()
                {
                    next.insert(path);
                }
                continue;
            };
            let target = C::target(&path, &take_bytes(&mut data)?);
            let found = target.map(|target| group(&path, vec![target]));
            let node = nodes.entry(path.clone()).or_default();
            // One without change stays the same.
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

/// The known nodes below one.
fn below<'n>(nodes: &'n Nodes, path: &str) -> impl Iterator<Item = &'n String> + use<'n> {
    let start = format!("{path}/");
    let first = (Bound::Excluded(start.clone()), Bound::Unbounded);
    nodes.range(first).map(|(known, _)| known).take_while(move |known| known.starts_with(&start))
}

/// Removes a node and all below it.
fn forget(nodes: &mut Nodes, path: &str) {
    let gone: Vec<String> = below(nodes, path).cloned().collect();
    gone.iter().for_each(|gone| _ = nodes.remove(gone));
    nodes.remove(path);
}

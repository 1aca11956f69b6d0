//! How the rules of an emergency evaluation read: from the best reachable replicas, and from a temporary head.

use std::sync::Arc;

use futures::future::BoxFuture;
use pharos_model::Layout;
use pharos_query::source::SeriesOverlay;
use pharos_replica::outage::{HeadAccess, Outage};
use pharos_rules::gap::times::{TICK_MS, duration};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::Node;

#[derive(Debug)]
pub struct OutageReads {
    pub(super) overlay: Arc<dyn SeriesOverlay>,
    layout: Layout,
    last_survey: Mutex<Option<(Arc<Outage>, Instant)>>,
}

impl OutageReads {
    pub(crate) fn new(overlay: Arc<dyn SeriesOverlay>, layout: Layout) -> Self {
        Self { overlay, layout, last_survey: Mutex::default() }
    }

    /// Runs `read` on the reachable replicas, and once more if it fails because those have changed. A node in a crash loop
    /// could otherwise fail every evaluation that begins while it runs.
    pub(super) async fn read<'a, T>(
        &self,
        node: &Node,
        read: impl Fn(Arc<Outage>) -> BoxFuture<'a, Result<T, String>>,
    ) -> Result<T, String> {
        let surveyed = self.survey(node).await?;
        let error = match read(surveyed.clone()).await {
            Err(error) => error,
            found => return found,
        };

        self.last_survey.lock().await.take_if(|(last, _)| Arc::ptr_eq(last, &surveyed));
        let current = self.survey(node).await?;
        let has_changed = current.unconfirmed().metadata != surveyed.unconfirmed().metadata
            || self.layout.partitions().any(|partition| current.head(partition) != surveyed.head(partition));
        if has_changed { read(current).await } else { Err(error) }
    }

    /// Fails if a partition of the tenant has no reachable replica, because it is then unknown which series exist.
    pub(super) async fn survey(&self, node: &Node) -> Result<Arc<Outage>, String> {
        let mut last = self.last_survey.lock().await;
        let outage = match &*last {
            Some((outage, at)) if at.elapsed() < duration(TICK_MS) => outage.clone(),
            _ => last.insert((Box::pin(node.survey_outage()).await, Instant::now())).0.clone(),
        };
        match self.layout.partitions().find(|partition| outage.head(*partition) == HeadAccess::Unreachable) {
            Some(partition) => Err(format!("no replica of partition {partition} can be reached")),
            None => Ok(outage),
        }
    }
}

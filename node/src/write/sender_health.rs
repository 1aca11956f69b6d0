//! Reports in the log and in the cluster status when the node is too small for its senders.

use std::sync::Arc;
use std::time::Duration;

use pharos_cluster::node::RaftNode;
use tracing::{info, warn};

use crate::connection_limit::ConnectionUsage;

const INTERVAL: Duration = Duration::from_secs(2);
/// The connections are a problem from the first percentage of their limit on, until they fall below the second.
const CROWDED_FROM_PERCENT: usize = 90;
const CROWDED_UNTIL_PERCENT: usize = 80;

#[derive(Clone, Debug)]
pub(crate) struct SenderHealth {
    pub cluster: Arc<RaftNode>,
    pub connections: ConnectionUsage,
}

impl SenderHealth {
    pub(crate) async fn run(self) {
        let mut is_crowded = false;
        loop {
            let problems = [self.check_connections(&mut is_crowded)];
            self.cluster.set_sender_problems(problems.into_iter().flatten().collect());
            pharos_tick::tick(INTERVAL).await;
        }
    }

    fn check_connections(&self, is_crowded: &mut bool) -> Option<String> {
        let open = usize::try_from(self.connections.open.get()).unwrap_or(0);
        let limit = self.connections.limit;
        let percent = if *is_crowded { CROWDED_UNTIL_PERCENT } else { CROWDED_FROM_PERCENT };
        let was_crowded = std::mem::replace(is_crowded, open * 100 >= limit.saturating_mul(percent));

        match (was_crowded, *is_crowded) {
            (false, true) => warn!(open, limit, "connections are near their limit, at which idle ones are closed"),
            (true, false) => info!(open, limit, "connections are no longer near their limit"),
            _ => {}
        }
        is_crowded.then(|| {
            format!("is near its limit of {limit} connections (--web.max-connections), at which it closes idle ones")
        })
    }
}

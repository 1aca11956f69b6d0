//! Finds out whether the cluster that owns an object store is running, and responds to that check.

use std::time::Duration;

use pharos_storage::backup::Knock;
use pharos_storage::object::{Bucket, ObjectError};
use tokio::time::{Instant, sleep, timeout};
use tracing::info;

use crate::disk_counter::{COUNT_INTERVAL, counts_of_older_release};

/// The interval at which a node looks for a knock.
const LISTEN_INTERVAL: Duration = Duration::from_secs(2);
/// The time within which each running node looks at least twice.
const KNOCK_WAIT: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Returns whether a node of `cluster` responds. An unanswered knock stays in the store, because deleting it would look
/// like a response to other nodes that are waiting too.
pub(crate) async fn is_running(bucket: &Bucket, cluster: &str) -> Result<bool, ObjectError> {
    let (knock, counts) = (Knock::new(bucket, cluster), counts_of_older_release(bucket, cluster).await?);
    let wait = if counts.is_empty() { KNOCK_WAIT } else { COUNT_INTERVAL + KNOCK_WAIT };
    info!(cluster, ?wait, "checking that the cluster which owns the object store is not running");
    knock.send().await?;
    let deadline = Instant::now() + wait;
    while Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        let has_counted = !counts.is_empty() && counts_of_older_release(bucket, cluster).await? != counts;
        if has_counted || !knock.is_pending().await? {
            // The cluster that takes the store over removes the knock too.
            return Ok(bucket
                .read_claim()
                .await
                .map_or(true, |claim| claim.is_none_or(|claim| claim.cluster == cluster)));
        }
    }
    Ok(false)
}

/// Responds to the knocks for `cluster`. Never returns.
pub(crate) async fn respond(bucket: &Bucket, cluster: &str) {
    let knock = Knock::new(&bucket.for_health_checks(), cluster);
    loop {
        // A failing store is reported elsewhere.
        drop(timeout(KNOCK_WAIT, knock.clear()).await);
        sleep(LISTEN_INTERVAL).await;
    }
}

//! Keeps this node's [history of gaps](GapTracker), and the file with which it survives a restart of all nodes. Format:
//! `docs/format/gaps.md`.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use pharos_fs::{FileSystem, read_all, replace};
use pharos_ingest::receive::{DelaysByTenant, PushDelay};
use pharos_model::{Layout, PartitionId, TenantId, TimestampMs};
use pharos_replica::off_thread;
use pharos_rules::gap::{Cause, Delay, Gap, GapTracker, StarvedTarget};
use serde::{Deserialize, Serialize};
use tracing::warn;

use crate::Node;

const FILE: &str = "gaps.json";
const VERSION: u32 = 1;

#[derive(Debug, Serialize, Deserialize)]
struct File {
    version: u32,
    gaps: Vec<Gap>,
}

#[derive(Debug)]
pub(crate) struct Gaps {
    pub(crate) tracker: Arc<Mutex<GapTracker>>,
    /// The partitions that have no leader, although their replicas have long been in contact.
    pub(super) overdue_partitions: Mutex<BTreeSet<PartitionId>>,
    /// What was last written to the file.
    saved: Mutex<Vec<Gap>>,
    files: Arc<dyn FileSystem>,
    path: PathBuf,
}

impl Gaps {
    /// Reads the file in `dir`. Without it, the node only knows less about the time before its start.
    pub(crate) fn open(files: Arc<dyn FileSystem>, dir: &Path, newest_sample: Option<TimestampMs>) -> Self {
        let path = dir.join(FILE);
        let saved = read(&*files, &path).unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                warn!(path = %path.display(), %error, "cannot read the gaps from before this start");
            }
            Vec::new()
        });
        let tracker = Arc::new(Mutex::new(GapTracker::restored(saved.clone(), newest_sample)));
        Self { tracker, overdue_partitions: Mutex::default(), saved: Mutex::new(saved), files, path }
    }

    pub(crate) fn is_in_outage(&self, now: TimestampMs) -> bool {
        self.tracker.lock().is_in_outage(now)
    }

    /// Returns the work of writing the file, if the gaps have changed. A failed write waits for the next change.
    pub(super) fn save(&self, now: TimestampMs) -> Option<impl Future<Output = ()> + Send + use<>> {
        let gaps = self.tracker.lock().to_save(now);
        if std::mem::replace(&mut *self.saved.lock(), gaps.clone()) == gaps {
            return None;
        }

        let bytes = serde_json::to_vec(&File { version: VERSION, gaps }).expect("gaps consist of strings and numbers");
        let files = self.files.clone();
        let path = self.path.clone();
        Some(off_thread(move || {
            if let Err(error) = replace(&*files, &path, &bytes) {
                warn!(path = %path.display(), %error, "cannot save the gaps, which only other nodes would know after a restart");
            }
        }))
    }
}

fn read(files: &dyn FileSystem, path: &Path) -> io::Result<Vec<Gap>> {
    let file: File = serde_json::from_slice(&read_all(&*files.open(path)?)?)?;
    if file.version != VERSION {
        return Err(io::Error::other(format!("version {}, this binary supports {VERSION}", file.version)));
    }
    Ok(file.gaps)
}

impl Node {
    pub(crate) fn record_starved(&self, targets: &[StarvedTarget]) {
        self.gaps.tracker.lock().record_starved(targets, self.clock.now_ms());
    }

    /// Tells the rules that these pushes are late. A time with refusals does not count against their sources either.
    pub(super) fn record_delays(&self, delays: DelaysByTenant) {
        let refused = delays.iter().filter(|(_, delay)| delay.has_refusals).filter_map(|(tenant, _)| tenant.as_ref());
        refused.for_each(|tenant| self.sources().note_overload(tenant));

        let delays = delays.into_iter().map(|(tenant, PushDelay { period, .. })| Delay {
            tenant: tenant.map(|tenant| tenant.as_str().to_owned()),
            from_ms: period.start_ms,
            to_ms: period.end_ms,
        });
        self.gaps.tracker.lock().record_delays(delays, self.clock.now_ms());
    }

    /// Returns the recent gaps in the samples of a tenant.
    pub(crate) fn gaps_of(&self, tenant: &TenantId, layout: impl FnOnce() -> Layout) -> Vec<Gap> {
        let now = self.clock.now_ms();
        let mut gaps = self.gaps.tracker.lock().gaps(now, false);
        gaps.retain(|gap| gap.cause.concerns(tenant.as_str()));

        let is_newest_outage =
            |gap: &&mut Gap| gap.to_ms == now && matches!(gap.cause, Cause::Outage | Cause::Interruption);
        let Some(outage) = gaps.iter_mut().find(is_newest_outage) else { return gaps };
        // The history is up to one check behind, and a rule may run in the instant in which the quorum returns.
        let mut down: Vec<_> = self.local.locator.reachability().partitions_without_quorum().map(|it| it.0).collect();
        down.extend(self.gaps.overdue_partitions.lock().iter().copied());

        outage.is_open |= !down.is_empty();
        if !down.is_empty() {
            // The senders of a tenant that uses none of these partitions are not blocked.
            let layout = layout();
            if !down.iter().any(|partition| layout.contains(*partition)) {
                outage.cause = Cause::Interruption;
            }
        }
        gaps
    }
}

#[cfg(test)]
mod tests {
    use pharos_fs::Disk;

    use super::*;

    #[test]
    fn the_file_of_version_1_is_read() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/alerting/testdata/gaps-1.json");
        let outage = Gap { is_open: true, ..Gap::closed(Cause::Outage, 1_000, 1_000) };
        let writes = Gap::closed(Cause::FailedWrites, 2_000, 92_000);
        assert_eq!(read(&Disk, &path).unwrap(), [outage, writes]);
    }
}

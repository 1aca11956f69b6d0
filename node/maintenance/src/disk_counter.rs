//! Detects that the storage path is an old copy, even if no manifest has changed since it was made. The store may still
//! have newer samples, which the node would replace with its own.
//!
//! Each node regularly increments a counter, first on its disk and then in the store. The store's counter can therefore
//! be higher only if the disk has been rolled back, or if a copy of the disk is running too.
//! Layout: `docs/format/state.md`.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_fs::FileSystem;
use pharos_replica::off_thread;
use pharos_storage::object::{Bucket, ObjectError};
use serde::{Deserialize, Serialize};

use crate::adoption::Adopter;

/// The interval at which the counter advances. A younger copy of the disk may go unnoticed.
pub(crate) const COUNT_INTERVAL: Duration = Duration::from_secs(60);
/// The name of the file in the storage path.
const FILE: &str = "counter.json";
pub(crate) const DIRECTORY: &str = "state/nodes";
const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Encoded {
    format: u32,
    count: u64,
    /// The bitwise complement of `count`. A corrupt counter must not keep a node from starting.
    complement: u64,
    /// Whether the node responds to a [`Knock`](pharos_storage::backup::Knock).
    #[serde(default)]
    hears_knocks: bool,
    /// A random number that identifies the process which wrote the counter.
    #[serde(default)]
    process: u64,
}

/// What has happened to the counter in the store since this process wrote it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CounterChange {
    Nothing,
    /// Another running process has the ID of this node.
    Twin,
    /// The store may have been replaced by an older copy.
    RolledBack,
}

/// The counts of this process.
#[derive(Clone, Copy, Debug, Default)]
struct Written {
    /// Earlier processes on this disk wrote only lower counts, although their writes may arrive late.
    first: Option<u64>,
    /// The last count that the store has acknowledged.
    acknowledged: Option<u64>,
}

impl Written {
    fn judge(self, process: u64, stored: Option<&Encoded>) -> CounterChange {
        let count = stored.map(|stored| stored.count);
        if self.first.is_some() && count >= self.first && stored.is_some_and(|stored| stored.process != process) {
            CounterChange::Twin
        } else if count < self.acknowledged {
            CounterChange::RolledBack
        } else {
            CounterChange::Nothing
        }
    }
}

/// What the counters say about a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DiskAge {
    Current,
    /// A counter is corrupt, or the store has lost its own.
    Unknown,
    Old {
        evidence: &'static str,
    },
}

impl DiskAge {
    /// A missing counter is 0, and a corrupt one is `None`.
    fn of(on_disk: Option<u64>, in_store: Option<u64>) -> Self {
        match on_disk.zip(in_store) {
            None | Some((1.., 0)) => Self::Unknown,
            Some((0, 1..)) => Self::Old { evidence: "the disk lacks the counter.json that this node has written" },
            Some(_) if on_disk < in_store => Self::Old { evidence: "this node kept running after its disk was copied" },
            Some(_) => Self::Current,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct DiskCounter {
    files: Arc<dyn FileSystem>,
    path: PathBuf,
    key: String,
    bucket: Bucket,
    process: u64,
    written: Arc<Mutex<Written>>,
}

impl DiskCounter {
    pub(super) fn new(Adopter { cluster, bucket, host, storage_path, .. }: &Adopter, process: u64) -> Self {
        let key = format!("{DIRECTORY}/{}-{}.json", cluster.cluster().id, cluster.node_id().0);
        Self {
            files: host.files(),
            path: storage_path.join(FILE),
            key,
            bucket: bucket.clone(),
            process,
            written: Arc::default(),
        }
    }

    pub(super) async fn compare(&self) -> Result<DiskAge, ObjectError> {
        let in_store = self.in_store().await?;
        Ok(DiskAge::of(self.on_disk().await, in_store))
    }

    /// Reads the counter in the store. A rollback is reported only once.
    pub(super) async fn find_change(&self) -> Result<CounterChange, ObjectError> {
        let stored = self.bucket.get_optional(&self.key).await?.and_then(|bytes| parse(&bytes));
        let mut written = self.written.lock();
        let change = written.judge(self.process, stored.as_ref());
        if change == CounterChange::RolledBack {
            written.acknowledged = None;
        }
        Ok(change)
    }

    /// Raises both counters above their current values, which also accepts a disk that is behind.
    pub(super) async fn advance(&self) -> Result<(), ObjectError> {
        let count = self.in_store().await?.max(self.on_disk().await).unwrap_or_default().saturating_add(1);
        let bytes = serde_json::to_vec(&Encoded {
            format: FORMAT,
            count,
            complement: !count,
            hears_knocks: true,
            process: self.process,
        });
        let bytes = bytes.expect("a counter is plain data");
        let files = self.files.clone();
        let path = self.path.clone();
        let content = bytes.clone();
        let written = pharos_blocking::spawn(move || pharos_fs::replace(&*files, &path, &content)).await;
        let written = written.unwrap_or_else(|panic| Err(std::io::Error::other(panic)));
        written.map_err(|source| ObjectError::Sync { key: self.key.clone(), source })?;
        self.written.lock().first.get_or_insert(count);
        self.bucket.put(&self.key, bytes.into()).await?;
        self.written.lock().acknowledged = Some(count);
        Ok(())
    }

    async fn on_disk(&self) -> Option<u64> {
        let files = self.files.clone();
        let path = self.path.clone();
        match off_thread(move || files.read(&path)).await {
            // The disk is from before the first count, for example from a release that had no counter.
            Err(error) if error.kind() == ErrorKind::NotFound => Some(0),
            read => decode(&read.ok()?),
        }
    }

    async fn in_store(&self) -> Result<Option<u64>, ObjectError> {
        match self.bucket.get(&self.key).await {
            Err(ObjectError::NotFound { .. }) => Ok(Some(0)),
            read => Ok(decode(&read?)),
        }
    }
}

/// Returns the counts of a cluster's nodes by key, if they are the only sign of life that the cluster gives.
pub(crate) async fn counts_of_older_release(bucket: &Bucket, cluster: &str) -> Result<Vec<(String, u64)>, ObjectError> {
    let prefix = format!("{DIRECTORY}/{cluster}-");
    let mut counts = Vec::new();
    for key in bucket.list(DIRECTORY).await?.into_iter().filter(|key| key.starts_with(&prefix)) {
        match serde_json::from_slice(&bucket.get(&key).await?) {
            Ok(Encoded { hears_knocks: true, .. }) => return Ok(Vec::new()),
            Ok(Encoded { count, .. }) => counts.push((key, count)),
            Err(_) => {}
        }
    }
    Ok(counts)
}

fn decode(bytes: &[u8]) -> Option<u64> {
    parse(bytes).map(|counter| counter.count)
}

fn parse(bytes: &[u8]) -> Option<Encoded> {
    let counter: Encoded = serde_json::from_slice(bytes).ok()?;
    (counter.format == FORMAT && counter.complement == !counter.count).then_some(counter)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_current_only_if_the_counters_show_it() {
        for (on_disk, in_store) in [(0, 0), (7, 7), (8, 7)] {
            assert_eq!(DiskAge::of(Some(on_disk), Some(in_store)), DiskAge::Current);
        }
        for on_disk in [0, 6] {
            assert!(matches!(DiskAge::of(Some(on_disk), Some(7)), DiskAge::Old { .. }));
        }
        for (on_disk, in_store) in [(None, Some(7)), (Some(7), None), (Some(7), Some(0))] {
            assert_eq!(DiskAge::of(on_disk, in_store), DiskAge::Unknown);
        }
    }

    #[test]
    fn a_late_write_of_an_earlier_process_is_not_taken_for_a_twin() {
        let written = Written { first: Some(5), acknowledged: Some(7) };
        for (process, count, expected) in [
            (1, 7, CounterChange::Nothing),
            (1, 8, CounterChange::Nothing),
            (1, 6, CounterChange::RolledBack),
            (2, 4, CounterChange::RolledBack),
            (2, 5, CounterChange::Twin),
            (2, 8, CounterChange::Twin),
        ] {
            let stored = Encoded { format: FORMAT, count, complement: !count, hears_knocks: true, process };
            assert_eq!(written.judge(1, Some(&stored)), expected, "{process} {count}");
            assert_eq!(Written::default().judge(1, Some(&stored)), CounterChange::Nothing);
        }
        assert_eq!(written.judge(1, None), CounterChange::RolledBack);
    }

    #[test]
    fn a_counter_of_format_1_is_read_unless_it_is_corrupt() {
        let kept = include_str!("../../../storage/testdata/state-v1/counter.json");
        assert_eq!(decode(kept.as_bytes()), Some(7));
        assert_eq!(decode(kept.replace(":7,", ":3,").as_bytes()), None);
    }
}

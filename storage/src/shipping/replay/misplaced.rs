//! Moves samples to the partitions in which queries look for them.
//!
//! An old disk that cannot reach its store routes samples by the layouts that it knows, and a catch-up may then restore
//! others. Such samples are only in heads, because nothing is sealed until the store matches.
//!
//! Invariant: samples are removed only after the right partition has committed them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use pharos_model::{LabelSet, Layouts, Matcher, PartitionId, TenantId, TimeRange};
use tracing::warn;

use super::records::{RecordWriter, WINDOW_MS};
use super::{ReplayError, Replayed, propose_records};
use crate::head::HeadSelection;
use crate::partition::Partition;
use crate::read::{ReadError, SampleColumns, SelectRequest, run_blocking};
use crate::record;

/// Maximum number of concurrent commands that remove a series. They share Raft entries.
const REMOVALS_AT_ONCE: usize = 64;

/// The search for one tenant's misplaced samples in one partition.
#[derive(Clone, Debug)]
pub struct Misplaced {
    pub heads: Arc<Partition>,
    pub partition: PartitionId,
    pub tenant: TenantId,
    pub layouts: Layouts,
}

/// The samples of one series of a selection that belong to another partition.
#[derive(Clone, Copy, Debug)]
struct Stray {
    series: usize,
    times: TimeRange,
}

impl Misplaced {
    /// Returns the number of moved samples. It is safe to repeat, also on several replicas at once.
    pub async fn move_all<F>(&self, propose: impl Fn(PartitionId, Bytes) -> F) -> Result<u64, ReplayError>
    where
        F: Future<Output = Result<Bytes, String>>,
    {
        let search = self.clone();
        let (selection, by_home) = run_blocking(move || {
            let selection = Arc::new(search.select(Vec::new()));
            search.find_strays(&selection).map(|by_home| (selection, by_home))
        })
        .await?;
        let mut moved = 0;
        for (home, strays) in by_home {
            moved += self.copy(Arc::clone(&selection), strays.clone(), |command| propose(home, command)).await?;
            self.remove(Arc::clone(&selection), strays, |command| propose(self.partition, command)).await?;
        }
        Ok(moved)
    }

    /// Returns the times that have samples, oldest first.
    fn windows(&self) -> Vec<TimeRange> {
        let Self { heads, tenant, .. } = self;
        let mut blocks = heads.occupied_blocks(tenant, WINDOW_MS, usize::MAX);
        for generation in heads.late_generations(tenant) {
            blocks.extend(heads.late_blocks(tenant, generation, WINDOW_MS));
        }
        blocks.sort_by_key(|block| block.start_ms);
        blocks.dedup();
        blocks.into_iter().map(|block| TimeRange::new(block.start_ms, block.end_ms - 1)).collect()
    }

    fn select(&self, matchers: Vec<Matcher>) -> HeadSelection {
        self.heads.select(&SelectRequest::raw(self.tenant.clone(), matchers, TimeRange::ALL))
    }

    fn find_strays(&self, selection: &HeadSelection) -> Result<BTreeMap<PartitionId, Vec<Stray>>, ReadError> {
        let mut by_home: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let mut samples = SampleColumns::default();
        let schedule = self.layouts.schedule();

        for era in schedule.eras_in(TimeRange::ALL) {
            let layout = self.layouts.in_era(era);
            for series in 0..selection.len() {
                let home = layout.of_series(&self.tenant, &selection.labels(series));
                if home == self.partition {
                    continue;
                }

                selection.read(series, schedule.times_of(era), &mut samples)?;
                let times = samples.ts.iter().chain(&samples.histogram_ts).copied();
                if let Some((first, last)) = times.clone().min().zip(times.max()) {
                    by_home.entry(home).or_default().push(Stray { series, times: TimeRange::new(first, last) });
                }
            }
        }
        Ok(by_home)
    }

    async fn copy<F>(
        &self,
        selection: Arc<HeadSelection>,
        strays: Vec<Stray>,
        propose: impl Fn(Bytes) -> F,
    ) -> Result<u64, ReplayError>
    where
        F: Future<Output = Result<Bytes, String>>,
    {
        let search = self.clone();
        let encode = move |sender: &_| {
            let mut writer = RecordWriter::new(&search.tenant, sender);
            let mut samples = SampleColumns::default();
            for window in search.windows() {
                for Stray { series, times } in strays.iter().filter(|stray| stray.times.overlaps(window)) {
                    let range = TimeRange::new(times.start_ms.max(window.start_ms), times.end_ms.min(window.end_ms));
                    selection.read(*series, range, &mut samples)?;
                    writer.push_series(&selection.labels(*series), &samples)?;
                }
            }
            writer.send()
        };

        let Replayed { samples, rejected, .. } = propose_records(encode, &propose).await?;
        if rejected > 0 {
            warn!(tenant = %self.tenant, rejected, "some samples were not moved, because their partition has other values for them");
        }
        Ok(samples)
    }

    async fn remove<F>(
        &self,
        selection: Arc<HeadSelection>,
        strays: Vec<Stray>,
        propose: impl Fn(Bytes) -> F,
    ) -> Result<(), ReplayError>
    where
        F: Future<Output = Result<Bytes, String>>,
    {
        let search = self.clone();
        let removal = move |Stray { series, times }| search.removal(&selection.labels(series), times);
        let commands: Vec<Bytes> = run_blocking(move || Ok(strays.into_iter().filter_map(removal).collect())).await?;
        let responses = stream::iter(commands).map(propose).buffer_unordered(REMOVALS_AT_ONCE);
        responses.map_ok(drop).try_collect().await.map_err(ReplayError::Propose)
    }

    /// Returns the command that deletes these samples of exactly one series.
    fn removal(&self, labels: &LabelSet, times: TimeRange) -> Option<Bytes> {
        let mut matchers: Vec<_> = labels.iter().map(|label| Matcher::equal(label.name, label.value)).collect();
        // The series that have further labels may belong here.
        let wider = self.select(matchers.clone());
        let further_name = |series| {
            let wider_labels = wider.labels(series);
            wider_labels.iter().find(|label| labels.get(label.name).is_none()).map(|label| label.name.to_owned())
        };
        let further: BTreeSet<String> = (0..wider.len()).filter_map(further_name).collect();
        matchers.extend(further.iter().map(|name| Matcher::equal(name, "")));
        let command = record::delete_and_remove_series(&self.tenant, &matchers, times);
        command.inspect_err(|error| warn!(%labels, %error, "a moved series stays in both partitions")).ok()
    }
}

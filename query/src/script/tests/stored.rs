//! A source that keeps a script's samples in real partitions, with older samples in data files and the rest in the head.

use std::sync::Arc;

use async_trait::async_trait;
use pharos_model::{PartitionId, Schedule, TenantId, TimestampMs};
use tokio::sync::Mutex;

use crate::memory_source::MemorySource;
use crate::source::{
    ChangesSince, Local, Projection, ReadError, ReadUnit, Revision, SelectRequest, Selection, SeriesSource,
    TrackedRange, UnitSet,
};
use crate::testing::stores::Stores;

/// A store with the samples of a [`MemorySource`]. It is rebuilt whenever they change.
#[derive(Debug)]
pub(super) struct Stored {
    memory: MemorySource,
    schedule: Schedule,
    built: Mutex<Option<(Revision, Local)>>,
}

impl Stored {
    pub(super) fn over(memory: MemorySource, schedule: Schedule) -> Arc<dyn SeriesSource> {
        Arc::new(Self { memory, schedule, built: Mutex::default() })
    }

    async fn source(&self) -> Result<Local, ReadError> {
        let mut built = self.built.lock().await;
        let everything = TrackedRange {
            tenant: TenantId::anonymous(),
            units: UnitSet::all(0, self.memory.partitions()).collect(),
            until_ms: TimestampMs::MAX,
        };
        let since = built.as_ref().map(|(revision, _)| revision);
        let ChangesSince { revision, changed } = self.memory.track_changes(&everything, since).await?;
        if let Some((_, source)) = built.as_ref().filter(|_| changed.is_empty()) {
            return Ok(source.clone());
        }
        let source = Stores::of(&self.memory, self.schedule.clone()).await?.source(true);
        *built = Some((revision, source.clone()));
        Ok(source)
    }
}

#[async_trait]
impl SeriesSource for Stored {
    fn partitions(&self) -> usize {
        self.schedule.partitions().into()
    }

    fn era_at(&self, ts: TimestampMs) -> usize {
        self.schedule.era_at(ts)
    }

    fn partition_of(&self, era: usize, request: &SelectRequest) -> Option<PartitionId> {
        let layout = self.schedule.clone().of_wide_tenant(&request.tenant).in_era(era);
        layout.of_matchers(&request.tenant, &request.matchers)
    }

    async fn select(
        &self,
        units: &[ReadUnit],
        request: &SelectRequest,
        projection: Projection,
    ) -> Result<Vec<Box<dyn Selection>>, ReadError> {
        self.source().await?.select(units, request, projection).await
    }

    async fn track_changes(&self, tracked: &TrackedRange, since: Option<&Revision>) -> Result<ChangesSince, ReadError> {
        self.memory.track_changes(tracked, since).await
    }
}

//! What the series list of a target holds if its node dies at any moment.

use futures::future::BoxFuture;
use pharos_model::PartitionId;
use pharos_model::partition::TargetKey;

use super::super::series_lists::{ListLog, SeriesLists};
use super::*;

/// The leader of the only partition.
#[derive(Debug, Default)]
struct Leader {
    sink: Arc<Recorder>,
    lists: Arc<SeriesLists>,
    changes: watch::Sender<u64>,
    /// The series that were live but not listed just before a change of a list.
    unlisted: Mutex<Vec<String>>,
}

impl Ownership for Leader {
    fn owns(&self, _: &TenantId, _: &LabelSet) -> bool {
        true
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    fn list_log(&self) -> Option<&dyn ListLog> {
        Some(self)
    }
}

impl ListLog for Leader {
    fn partition_of(&self, _: &TenantId, _: TargetKey) -> PartitionId {
        PartitionId(0)
    }

    fn partition_at(&self, _: &TenantId, _: TargetKey, _: TimestampMs) -> PartitionId {
        PartitionId(0)
    }

    fn led_partitions(&self) -> Vec<PartitionId> {
        vec![PartitionId(0)]
    }

    fn lists(&self, _: PartitionId) -> Option<Arc<SeriesLists>> {
        Some(self.lists.clone())
    }

    fn propose(&self, _: PartitionId, record: Bytes) -> BoxFuture<'_, Result<Bytes, String>> {
        let listed = self.listed();
        let kept = self.sink.kept.lock();
        for (labels, samples) in &kept.series {
            let is_live = samples.last().is_some_and(|sample| !is_stale(sample.value));
            if is_live && !listed.contains(&kept.handles[labels]) {
                self.unlisted.lock().push(labels.to_string());
            }
        }
        Box::pin(std::future::ready(Ok(self.lists.apply(&record))))
    }
}

impl Leader {
    fn listed(&self) -> Vec<SeriesHandle> {
        self.lists.all().iter().flat_map(|(_, list)| list.series()).collect()
    }
}

#[tokio::test]
async fn a_series_is_listed_from_before_its_first_sample_until_its_marker() {
    let leader = Arc::new(Leader::default());
    let sink = leader.sink.clone();
    sink.kept.lock().stores_whole_scrapes = true;
    let (server, body) = serving("first 1\n").await;
    let world = World::within(Setting { sink: sink.clone(), ownership: leader.clone(), ..Setting::default() });
    world.discover(&[("j", &server.address.to_string())]);
    world.apply(&[job("j", "")]).await;
    sink.wait_for("scraped", |sink| sink.count(&series("first")) >= 2).await;
    let listed_before = leader.listed().len();

    // The first series later returns with the handle that the loop still knows.
    for (name, former) in [("second", "first"), ("first", "second")] {
        let samples = sink.count(&series(name));
        *body.lock() = format!("{name} 1\n");
        sink.wait_for("replaced", |sink| sink.count(&series(name)) >= samples + 2).await;
        assert!(sink.ended(&series(former)));
        assert_eq!(leader.listed().len(), listed_before);
    }
    assert_eq!(*leader.unlisted.lock(), Vec::<String>::new());
}

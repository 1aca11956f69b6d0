use std::sync::Arc;
use std::sync::atomic::Ordering;

use pharos_model::clock::ManualClock;
use pharos_model::{Era, LabelSet, Sample, Schedule, SpreadTarget, TenantId};

use crate::memory_source::MemorySource;
use crate::testing::stores::Stores;
use crate::{Engine, EngineOptions, QueryOptions, Value};

const PARTITIONS: u16 = 12;
const END_MS: i64 = 900_000;

/// Each metric has 20 series of 16 samples. The job `huge` is spread in the middle of them.
async fn spread_stores() -> Arc<Stores> {
    let memory = MemorySource::new(1);
    let metrics = [("moved", "huge", "instance"), ("recorded", "huge", "zone"), ("other", "small", "instance")];
    for (name, job, label) in metrics {
        for i in 0..20 {
            let labels = LabelSet::from_pairs([("__name__", name), ("job", job), (label, "a"), ("i", &i.to_string())]);
            memory.append(&labels, (0..=END_MS).step_by(60_000).map(|ts| Sample { ts, value: 1.0 }));
        }
    }
    let targets: Arc<[_]> = Arc::new([SpreadTarget { job: "huge".into(), instance: None }]);
    let spread = [(TenantId::anonymous().to_string(), targets)].into();
    let era = Era { from_ms: 480_000, partitions: PARTITIONS, spread };
    Stores::of(&memory, Schedule::new(PARTITIONS, Arc::new([era]))).await.unwrap()
}

/// Checks that a selector returns its 20 series whole, and returns the number of heads that it has copied.
async fn copies_for(stores: &Arc<Stores>, selector: &str) -> usize {
    let source = Arc::new(stores.source(true));
    let engine = Engine::new(source, EngineOptions::default(), Arc::new(ManualClock::at(END_MS))).unwrap();
    let text = format!("{selector}[1h]");
    let outcome = engine.instant(&TenantId::anonymous(), &text, END_MS, QueryOptions::default()).await.unwrap();
    let Value::Matrix(series) = outcome.value else { panic!("{text} is not a matrix") };
    assert_eq!(Vec::from_iter(series.iter().map(|series| series.samples.len())), [16; 20], "{text}");
    stores.head_copies.swap(0, Ordering::Relaxed)
}

#[tokio::test]
async fn only_the_unit_of_a_spread_target_reads_all_partitions() {
    let stores = spread_stores().await;
    assert_eq!(copies_for(&stores, "other{job='small'}").await, 0);
    assert_eq!(copies_for(&stores, "other").await, 0);
    assert_eq!(copies_for(&stores, "moved").await, usize::from(PARTITIONS));
    assert_eq!(copies_for(&stores, "recorded").await, usize::from(PARTITIONS));
}

#[tokio::test]
async fn every_unit_reads_all_partitions_if_the_lookup_fails() {
    let stores = spread_stores().await;
    stores.fails_lookups.store(true, Ordering::Relaxed);
    for selector in ["other", "moved", "recorded"] {
        assert_eq!(copies_for(&stores, selector).await, usize::from(PARTITIONS).pow(2));
    }
}

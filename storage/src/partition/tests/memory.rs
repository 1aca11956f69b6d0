//! Tests of the charge for series, of the ceiling on it, and of freeing deleted series.

use std::ops::Range;

use super::*;
use crate::head::Head;
use crate::record::{delete_and_remove_series, drop_covered};

fn request_series(id: usize) -> LabelSet {
    let code = (200 + id % 3).to_string();
    let id = format!("{id:032x}");
    LabelSet::from_pairs([("__name__", "requests_total"), ("code", &code), ("request_id", &id), ("zone", "a")])
}

fn create(partition: &Partition, tenant: &TenantId, ids: Range<usize>, ceiling: Option<u64>) -> AppendResponse {
    let mut record = AppendRecordBuilder::new(tenant.clone(), AppendLimits { series_max: u32::MAX, ..limits(0) });
    record.set_ceiling(ceiling);
    ids.for_each(|id| record.push_fresh(&request_series(id), 1_000, 1.0));
    AppendResponse::decode(&partition.apply(&record.finish())).unwrap()
}

fn remove(partition: &Partition, matcher: Matcher, range: TimeRange) {
    partition.apply(&delete_and_remove_series(&tenant(), &[matcher], range).unwrap());
}

fn allocated_bytes(partition: &Partition) -> u64 {
    partition.state.read().heads.iter().map(|head| head.allocated_bytes()).sum()
}

/// Replicas of different releases must compute the same charge: see `docs/format/append-record.md`.
#[test]
fn the_charge_follows_the_documented_formula() {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    let mut record = AppendRecordBuilder::new(tenant(), limits(0));
    record.push_fresh(&LabelSet::from_pairs([("__name__", "m"), ("a", "1")]), 1, 1.0);
    record.push_fresh_histogram(&LabelSet::from_pairs([("__name__", "m"), ("a", "2")]), 1, &packed(&counter(1)));
    partition.apply(&record.finish());
    let text = 11 + 4 + 4;
    assert_eq!(partition.charged_bytes(), 8_192 + 2 * 192 + 1_024 + 4 * 6 + 3 * 40 + text + text / 8);
}

#[test]
fn a_small_tenant_takes_little_memory_and_returns_it_when_it_is_sealed() {
    for (series, bytes_max) in [(4, 8 << 10), (100, 28 << 10)] {
        let dir = tempfile::tempdir().unwrap();
        let partition = open(dir.path()).partition;
        create(&partition, &tenant(), 0..series, None);
        assert!(allocated_bytes(&partition) <= bytes_max, "{series} series: {}", allocated_bytes(&partition));
        assert_eq!(partition.uncharged_bytes(), Some(0), "{series} series");
        partition.apply(&drop_covered(&tenant(), 2 * HOUR_MS));
        assert_eq!(allocated_bytes(&partition), size_of::<Head>() as u64);
    }
}

#[test]
fn the_ceiling_stops_new_series_of_all_tenants_but_not_existing_ones() {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    let ceiling = 100_000;
    let response = create(&partition, &tenant(), 0..1_000, Some(ceiling));
    let created = response.fresh.iter().flatten().count();
    assert!((ceiling..ceiling + 400).contains(&partition.charged_bytes()), "{}", partition.charged_bytes());
    assert_eq!(response.rejected.len(), 1_000 - created);
    assert!(response.rejected.iter().all(|rejected| rejected.reason == RejectReason::MemoryLimit));

    let again = create(&partition, &tenant(), 0..created, Some(0));
    assert_eq!((again.rejected.len(), again.duplicates as usize), (0, created));
    let other = TenantId::new("other").unwrap();
    assert_eq!(create(&partition, &other, 0..5, Some(ceiling)).rejected.len(), 5);
    assert_eq!(partition.tenants(), [tenant()], "a refused tenant leaves no head behind");
}

#[test]
fn replicas_with_different_leftovers_create_the_same_series() {
    let one = tempfile::tempdir().unwrap();
    let two = tempfile::tempdir().unwrap();
    let running = open(one.path()).partition;
    let restored = open(two.path()).partition;
    create(&running, &tenant(), 0..1_000, None);
    // Too few series are removed for a rebuild, so only the running replica keeps their leftovers.
    remove(&running, Matcher::new(pharos_model::MatchOp::Regex, "request_id", ".*0").unwrap(), TimeRange::ALL);
    restored.install_checkpoint(&running.export_checkpoint(), b"").unwrap();
    assert_ne!(allocated_bytes(&running), allocated_bytes(&restored));

    let ceiling = Some(running.charged_bytes() + 50_000);
    let response = create(&running, &tenant(), 0..2_000, ceiling);
    assert!(!response.rejected.is_empty());
    assert_eq!(response, create(&restored, &tenant(), 0..2_000, ceiling));
    assert_eq!(dump(&running), dump(&restored));
    running.checkpoint(b"").unwrap();
    drop(running);
    assert_eq!(open(one.path()).partition.charged_bytes(), restored.charged_bytes());
}

#[test]
fn deleting_whole_series_frees_their_memory_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    append_run(&partition, 0, 0, 300);
    let charged = partition.charged_bytes();
    let allocated = allocated_bytes(&partition);
    let samples = dump(&partition);
    let mut record = AppendRecordBuilder::new(tenant(), AppendLimits { series_max: u32::MAX, ..limits(0) });
    (0..5_000).for_each(|id| record.push_fresh(&request_series(id), 300 * 15_000, 1.0));
    partition.apply(&record.finish());
    assert!(allocated_bytes(&partition) > 10 * allocated);
    assert_eq!(partition.uncharged_bytes(), Some(0), "the charge covers what ordinary series allocate");

    remove(&partition, Matcher::equal("__name__", "requests_total"), TimeRange::ALL);
    assert_eq!((partition.charged_bytes(), dump(&partition)), (charged, samples));
    assert!(allocated_bytes(&partition) <= allocated);
}

#[test]
fn a_series_with_samples_outside_the_deleted_range_stays() {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    append(&partition, 0, &[(0, 10, 1.0), (0, 20, 2.0), (1, 10, 1.0), (1, 20, 2.0), (2, 10, 1.0)]);
    remove(&partition, Matcher::equal("i", "0"), TimeRange::new(11, i64::MAX));
    remove(&partition, Matcher::equal("i", "1"), TimeRange::new(i64::MIN, 19));
    remove(&partition, Matcher::equal("i", "2"), TimeRange::new(10, 10));
    let expected = [(labels(0), vec![(10, 1_f64.to_bits())]), (labels(1), vec![(20, 2_f64.to_bits())])];
    assert_eq!(dump(&partition), expected);
}

#[test]
fn a_head_whose_series_were_all_removed_is_still_sealed_so_that_its_chunk_files_go() {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    append_run(&partition, 0, 0, 400);
    remove(&partition, Matcher::equal("job", "test"), TimeRange::ALL);
    let extent = partition.extent(&tenant()).unwrap();
    assert_eq!((extent.series, extent.min_ts, partition.charged_bytes()), (0, Some(0), 0));
    partition.apply(&drop_covered(&tenant(), 2 * HOUR_MS));
    assert_eq!(partition.extent(&tenant()).unwrap().min_ts, None);
}

#[test]
fn growth_is_attributed_to_its_metric_and_label() {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    create(&partition, &tenant(), 0..100, None);
    let growth = partition.take_growth();
    assert_eq!(growth.iter().collect::<Vec<_>>(), [(&tenant(), "requests_total", partition.charged_bytes() - 8_192)]);
    create(&partition, &tenant(), 0..100, None);
    assert_eq!(partition.take_growth().iter().count(), 0, "existing series do not grow");
    assert_eq!(partition.most_varied_label(&tenant(), "requests_total").as_deref(), Some("request_id"));
    assert_eq!(partition.most_varied_label(&tenant(), "absent"), None);
    let largest = partition.largest_metric().unwrap();
    assert_eq!((&*largest.metric, &*largest.label), ("requests_total", "request_id"));

    let mut record = AppendRecordBuilder::new(tenant(), limits(0));
    (0..200).for_each(|id| record.push_fresh(&LabelSet::from_pairs([("__name__", format!("m{id}"))]), 1_000, 1.0));
    partition.apply(&record.finish());
    assert_eq!(partition.largest_metric().unwrap().label, "__name__");
}

#[test]
fn every_copy_of_a_head_is_charged_for_as_long_as_it_exists() {
    let dir = tempfile::tempdir().unwrap();
    let used = Arc::new(AtomicUsize::new(0));
    let reported = Arc::clone(&used);
    let budget = CopyBudget::new(1_000, move |bytes| reported.store(bytes, Ordering::Relaxed));
    let partition = open(dir.path()).partition.with_copy_budget(budget);
    create(&partition, &tenant(), 0..2_000, None);
    let exported = partition.export_checkpoint();
    let estimate = partition.estimated_checkpoint_bytes();
    assert!((estimate / 2..estimate * 2).contains(&exported.len()), "{estimate} for {}", exported.len());

    let check = |name: &str, copy: Box<dyn std::any::Any>| {
        assert!(used.load(Ordering::Relaxed) > exported.len() * 9 / 10, "{name} is not charged");
        drop(copy);
        assert_eq!(used.load(Ordering::Relaxed), 0, "{name} is still charged");
    };
    check("a checkpoint", Box::new(partition.begin_checkpoint(b"").unwrap()));
    check("an outgoing snapshot", Box::new(partition.export()));
    check("a shipped base", Box::new(partition.export_and_record(&Arc::new(RecordingBudget::new(0)))));
    check("a block", Box::new(partition.select_block(&tenant(), BlockSpan { start_ms: 0, end_ms: HOUR_MS })));
    let mut import = partition.import().unwrap();
    import.write(&exported).and_then(|()| import.finish()).unwrap();
    check("an incoming snapshot", Box::new(import));
}

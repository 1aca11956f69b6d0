use futures::join;
use pharos_model::LabelSet;

use super::*;
use crate::downsample::RESOLUTIONS_MS;
use crate::late_tests::{sealed_node, write};
use crate::read::SampleColumns;
use crate::record::{Command, NewValue, ReplacedSeries};
use crate::test_histograms::{counter, packed};
use crate::test_node::{BLOCK_MS, Dump, TestNode, labels, owner, request, tenant};

const IN_FILE: TimestampMs = BLOCK_MS + 10;
const IN_OTHER_FILE: TimestampMs = 2 * BLOCK_MS + 10;
const IN_LATE_HEAD: TimestampMs = BLOCK_MS + 20;
const IN_HEAD: TimestampMs = 3 * BLOCK_MS + 10;
const EVERYWHERE: [TimestampMs; 4] = [IN_FILE, IN_LATE_HEAD, IN_OTHER_FILE, IN_HEAD];

fn series(name: &str) -> LabelSet {
    labels(&[("__name__", name)])
}

fn float(value: f64) -> NewValue {
    NewValue::Float(value.to_bits())
}

fn command(changes: &[(&str, &[TimestampMs], NewValue)]) -> Arc<ReplaceCommand> {
    let series = changes.iter().map(|(name, times, value)| ReplacedSeries {
        labels: series(name),
        samples: times.iter().map(|ts| (*ts, value.clone())).collect(),
    });
    Arc::new(ReplaceCommand { tenant: tenant(), series: series.collect() })
}

fn replacer(node: &TestNode, term: u64) -> Replacer {
    Replacer {
        partition: node.partition.clone(),
        catalog: node.catalog.clone(),
        cache: node.cache.clone(),
        log: node.log(),
        block_ms: BLOCK_MS,
        owner: owner(term),
        now_ms: 0,
    }
}

/// Returns a node in which `a`, `b` and `c` have the value 1 [`EVERYWHERE`], and between the times in one file.
async fn filled() -> TestNode {
    let node = sealed_node().await;
    for name in ["a", "b", "c"] {
        write(&node, &[IN_FILE, IN_FILE + 5, IN_OTHER_FILE, IN_HEAD].map(|ts| (name, ts, 1.0)));
    }
    assert!(node.flush_late(BLOCK_MS, owner(1)).await.unwrap());
    write(&node, &["a", "b", "c"].map(|name| (name, IN_LATE_HEAD, 1.0)));
    node
}

/// Returns the command that gives `a` the value 2 and removes `b` everywhere, and the samples after it.
async fn usual_change(node: &TestNode) -> (Arc<ReplaceCommand>, Dump) {
    let mut expected = node.dump().await;
    let replaced = expected.get_mut(&series("a")).unwrap().iter_mut().filter(|(ts, _)| EVERYWHERE.contains(ts));
    replaced.for_each(|(_, bits)| *bits = 2_f64.to_bits());
    expected.get_mut(&series("b")).unwrap().retain(|(ts, _)| !EVERYWHERE.contains(ts));
    (command(&[("a", &EVERYWHERE, float(2.0)), ("b", &EVERYWHERE, NewValue::Removed)]), expected)
}

#[tokio::test]
async fn only_the_named_samples_change_wherever_they_are_stored_and_caches_learn_of_it() {
    let mut node = filled().await;
    let (change, expected) = usual_change(&node).await;
    let (version, _) = node.reader().changes_since(&tenant(), TimestampMs::MAX, None).await.unwrap();
    replacer(&node, 1).run(&change).await.unwrap();
    assert_eq!(node.dump().await, expected);

    let (_, changed) = node.reader().changes_since(&tenant(), TimestampMs::MAX, Some(version)).await.unwrap();
    assert!(EVERYWHERE.iter().all(|ts| changed.iter().any(|range| range.contains(*ts))), "{changed:?}");

    node.reopen_partition();
    node.restart();
    assert!(node.flush_late(BLOCK_MS, owner(1)).await.unwrap());
    assert_eq!(node.dump().await, expected);
    node.compact(owner(1)).await.unwrap();
    assert_eq!((node.dump().await, node.manifest().await.tombstones.len()), (expected, 0));
}

#[tokio::test]
async fn a_sample_that_does_not_exist_is_not_created() {
    let node = filled().await;
    let before = node.dump().await;
    let times = [IN_FILE + 1, IN_HEAD + 1];
    replacer(&node, 1).run(&command(&[("a", &times, float(2.0)), ("absent", &EVERYWHERE, float(2.0))])).await.unwrap();
    assert_eq!(node.dump().await, before);
}

#[tokio::test]
async fn a_corrupt_chunk_fails_a_replacement() {
    let node = TestNode::new();
    (0..400).for_each(|ts| node.append(&series("a"), ts, ts as f64 * 1.1));
    node.partition.flush().unwrap();
    crate::partition::tests::corrupt(node.dir.path(), 16);

    let result = replacer(&node, 1).run(&command(&[("a", &[1], float(2.0))])).await;
    assert!(matches!(result, Err(ReplaceError::Damaged)), "{result:?}");
}

#[tokio::test]
async fn a_crash_at_any_point_leaves_each_sample_with_its_old_or_its_new_value() {
    for takes_effect in [false, true] {
        for working in 0.. {
            let mut node = filled().await;
            let before = node.dump().await;
            let (change, expected) = usual_change(&node).await;
            node.faults.fail_after(working, takes_effect);
            let result = replacer(&node, 1).run(&change).await;
            node.restart();

            let found = node.dump().await;
            let value = |dump: &Dump, labels, ts| dump[labels].iter().find(|(at, _)| *at == ts).copied();
            for (labels, samples) in &before {
                for (ts, _) in samples {
                    let allowed = [value(&before, labels, *ts), value(&expected, labels, *ts)];
                    assert!(allowed.contains(&value(&found, labels, *ts)), "{labels} at {ts} after {working} steps");
                }
            }

            replacer(&node, 2).run(&change).await.unwrap();
            node.compact(owner(2)).await.unwrap();
            assert_eq!(node.dump().await, expected, "after {working} steps");
            if result.is_ok() {
                assert!(found == expected && working > 5, "after {working} steps");
                break;
            }
        }
    }
}

#[tokio::test]
async fn a_flush_or_a_compaction_in_progress_does_not_bring_old_values_back() {
    for is_flush in [true, false] {
        let node = filled().await;
        let (change, expected) = usual_change(&node).await;
        let pause = node.faults.pause_at("/data/");
        let writing = async {
            if is_flush {
                assert!(node.flush_late(BLOCK_MS, owner(1)).await.unwrap());
            } else {
                assert!(node.compact(owner(1)).await.unwrap() > 0);
            }
        };
        let replacing = async {
            pause.reached().await;
            let replacer = replacer(&node, 1);
            if is_flush {
                join!(replacer.run(&change), async { pause.end() }).0.unwrap();
            } else {
                replacer.run(&change).await.unwrap();
                pause.end();
            }
        };
        join!(writing, replacing);
        assert_eq!(node.dump().await, expected, "{is_flush}");
    }
}

#[tokio::test]
async fn floats_and_histograms_replace_each_other() {
    let node = filled().await;
    let histogram = NewValue::Histogram(packed(&counter(3)));
    let counts = async || {
        let mut selection =
            node.reader().select(&request(vec![Matcher::equal(METRIC_NAME, "a")], TimeRange::ALL)).await.unwrap();
        let batch = selection.next_batch().await.unwrap().unwrap();
        let mut columns = SampleColumns::default();
        let samples = batch.samples(0, &mut columns).unwrap();
        assert!(samples.histograms.iter().all(|histogram| histogram.count == counter(3).count));
        (samples.ts.len(), samples.histogram_ts.len())
    };

    replacer(&node, 1).run(&command(&[("a", &EVERYWHERE, histogram)])).await.unwrap();
    assert_eq!(counts().await, (1, 4));
    replacer(&node, 1).run(&command(&[("a", &EVERYWHERE[1..], float(2.0))])).await.unwrap();
    assert_eq!(counts().await, (4, 1));
}

#[tokio::test]
async fn downsampled_data_without_raw_samples_is_never_hidden() {
    let mut node = filled().await;
    node.resolutions_ms = RESOLUTIONS_MS.to_vec();
    node.compact(owner(1)).await.unwrap();
    let raw = node.manifest().await.files.iter().map(|file| file.key.clone()).collect();
    node.catalog.begin_change(&tenant()).await.commit(&Edit::RemoveRaw(raw), owner(1), 0).await.unwrap();

    let refused = replacer(&node, 1).run(&command(&[("a", &[IN_FILE], float(2.0))])).await;
    assert!(matches!(refused, Err(ReplaceError::Downsampled(IN_FILE))), "{refused:?}");
}

#[test]
fn the_command_of_protocol_10_keeps_its_layout_and_must_be_sorted() {
    const KEPT: &[u8] = b"\x23\x09anonymous\x0b\x08__name__\x01a\x02\x14\x01\0\0\0\0\0\0\0\x40\x02\x00";
    let samples = vec![(10, float(2.0)), (11, NewValue::Removed)];
    let kept = ReplaceCommand { tenant: tenant(), series: vec![ReplacedSeries { labels: series("a"), samples }] };
    assert_eq!(kept.encode(), KEPT);
    assert!(matches!(Command::decode(KEPT), Ok(Command::ReplaceSamples(decoded)) if decoded == kept));

    assert!(Command::decode(&command(&[("a", &[2, 1], float(0.0))]).encode()).is_err());
    assert!(Command::decode(&command(&[("b", &[1], float(0.0)), ("a", &[1], float(0.0))]).encode()).is_err());
}

use std::time::Duration;

use pharos_model::{LabelSet, Matcher};

use super::*;
use crate::compact::{Compactor, LeftOut};
use crate::retention::SelectorRetention;
use crate::test_node::{BLOCK_MS, Dump, TestNode, labels, owner, tenant};

const DAY: Duration = Duration::from_secs(24 * 3600);

fn series(name: &str) -> LabelSet {
    labels(&[("__name__", name), ("job", "a")])
}

/// Returns a node with three sealed blocks and an open one. The series `debug` has a third of the bytes.
async fn filled() -> (TestNode, Dump) {
    let (node, mut expected) = (TestNode::new(), Dump::new());
    for ts in (0..4 * BLOCK_MS).step_by(1_000) {
        for (at, name) in ["bills", "debug", "more"].into_iter().enumerate() {
            let value = (ts as f64 + at as f64).sin();
            node.append(&series(name), ts, value);
            expected.entry(series(name)).or_default().push((ts, value.to_bits()));
        }
    }
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    assert_eq!(node.manifest().await.files.len(), 3);
    (node, expected)
}

/// Returns a cutoff that retains `debug` for one block and all other series for `default_ms`.
fn cutoff(default_ms: Option<i64>) -> SeriesCutoff {
    let debug = SelectorRetention { matchers: vec![Matcher::equal("__name__", "debug")], keep_ms: Some(BLOCK_MS) };
    let rules = Arc::new(SeriesRetention { selectors: vec![debug], default_ms });
    SeriesCutoff { rules, newest_ms: 4 * BLOCK_MS }
}

async fn look(node: &TestNode, expiry: &SeriesExpiry, cutoff: &SeriesCutoff) -> ExpiryPlan {
    let context = ExpiryContext {
        catalog: node.catalog.clone(),
        cache: node.cache.clone(),
        metrics: node.metrics.clone(),
        clock: node.clock.clone(),
        downsampled_ms: Default::default(),
        reads_max: READS_MAX,
    };
    expiry.run(&context, &tenant(), owner(1), cutoff).await.unwrap()
}

#[tokio::test]
async fn files_are_written_anew_without_series_that_are_kept_shorter() {
    let (node, mut expected) = filled().await;
    let (expiry, cutoff) = (SeriesExpiry::default(), cutoff(None));
    let plan = look(&node, &expiry, &cutoff).await;
    assert_eq!((plan.rewrite.len(), plan.is_on_notice), (3, false));
    assert_eq!(node.dump().await, expected, "until then it is read");

    let compactor = Compactor {
        retention: Some(LeftOut { cutoff: cutoff.clone(), rewrite: plan.rewrite.clone() }),
        ..node.compactor()
    };
    for _ in &plan.rewrite {
        assert!(compactor.run(&tenant(), owner(1), TimestampMs::MIN).await.unwrap().is_some());
    }
    assert!(compactor.run(&tenant(), owner(1), TimestampMs::MIN).await.unwrap().is_none());
    expected.get_mut(&series("debug")).unwrap().retain(|(ts, _)| *ts >= 3 * BLOCK_MS);
    assert_eq!(node.dump().await, expected);
    assert_eq!(look(&node, &expiry, &cutoff).await, ExpiryPlan::default());
}

#[tokio::test]
async fn joined_files_lack_what_is_out() {
    let (node, mut expected) = filled().await;
    let compactor =
        Compactor { retention: Some(LeftOut { cutoff: cutoff(None), rewrite: Vec::new() }), ..node.compactor() };
    // Force the window of the three blocks to be closed.
    assert!(compactor.run(&tenant(), owner(1), 12 * BLOCK_MS).await.unwrap().is_some());
    assert_eq!(node.manifest().await.files.len(), 1);
    expected.get_mut(&series("debug")).unwrap().retain(|(ts, _)| *ts >= 3 * BLOCK_MS);
    assert_eq!(node.dump().await, expected);
}

#[tokio::test]
async fn more_than_half_goes_after_a_days_notice() {
    let (node, _) = filled().await;
    let (expiry, cutoff) = (SeriesExpiry::default(), cutoff(Some(2 * BLOCK_MS)));
    for _ in 0..2 {
        assert!(look(&node, &expiry, &cutoff).await.is_on_notice);
        assert!(node.metrics.rules_notice_bytes.get() > 0);
        assert_eq!(node.manifest().await.files.len(), 3);
    }
    node.clock.advance(DAY);
    let plan = look(&node, &expiry, &cutoff).await;
    assert_eq!((plan.rewrite.len(), plan.is_on_notice), (1, false), "of the newest only `debug` is out");
    assert_eq!(node.manifest().await.files.len(), 1);
    assert_eq!(node.metrics.rules_notice_bytes.get(), 0);
}

//! Checks the cache that the rules of a batch share. One engine evaluates all batches, and between them series are
//! created and deleted. The reference is a new store that has only ever held the current series.

use std::sync::Arc;

use pharos_model::clock::ManualClock;
use pharos_model::{Matcher, Schedule, TenantId, TimeRange};
use pharos_query::{Engine, QueryOptions};
use pharos_storage::deletion::Deletion;
use pharos_storage::record::AppendLimits;

use crate::cached::counter;
use crate::case::{Case, Verdict};
use crate::data::{Data, SPAN_MS};
use crate::stores::{DirectLog, Stores, WRITER};

const DELETED_JOB: &str = "api";

/// Returns the data and the outcomes of each batch. The rules must have the same time and options.
pub(crate) async fn run(rules: &[Case], all: &Data, schedule: Schedule) -> [(Data, Vec<(Case, Verdict)>); 3] {
    let mut older = all.clone();
    let newer = Data { series: older.series.split_off(all.series.len() / 2), ..*all };
    let stores = Stores::of(&older.source(1), schedule).await.expect("a store");
    let tested = engine(&stores, &rules[0]);
    let first = run_batch(rules, older, &tested, "at first").await;

    // The samples for times that are already sealed go to late heads.
    stores.append(&newer.source(1), AppendLimits::NONE).await.expect("a store");
    let second = run_batch(rules, all.clone(), &tested, "after series were created").await;

    let tenant = TenantId::anonymous();
    let matchers = [Matcher::equal("job", DELETED_JOB)];
    let deletion = Deletion { tenant: &tenant, matchers: &matchers, range: TimeRange::ALL };
    for reader in &stores.readers {
        deletion.run(reader, &DirectLog(reader.partition().clone()), WRITER, 0).await.expect("a disk that works");
    }
    let mut left = all.clone();
    left.series.retain(|series| series.labels.get_or_empty("job") != DELETED_JOB);
    [first, second, run_batch(rules, left, &tested, "after series were deleted").await]
}

/// Evaluates all rules to fill the cache, and then compares each.
async fn run_batch(rules: &[Case], data: Data, tested: &Engine, when: &str) -> (Data, Vec<(Case, Verdict)>) {
    let reference = engine(&Stores::of(&data.source(1), Schedule::fixed(1)).await.expect("a store"), &rules[0]);
    let options = QueryOptions { shared_scans: Some(tested.shared_scans()), ..QueryOptions::default() };
    for rule in rules {
        // The comparison reports the same errors.
        drop(rule.evaluate_with(tested, options.clone()).await);
    }
    let hits = || counter(tested, "pharos_query_shared_scans_total", "hit");
    let hits_before = hits();
    let mut outcomes = Vec::new();
    for rule in rules {
        let mut verdict = rule.verdict_between(&data, &reference, tested, options.clone()).await;
        if let Verdict::Differs { got, .. } = &mut verdict {
            got.push_str(&format!("\n# read in a batch of rules {when}"));
        }
        outcomes.push((rule.clone(), verdict));
    }
    assert!(hits() > hits_before, "no rule has read the cache {when}");
    (data, outcomes)
}

fn engine(stores: &Arc<Stores>, rule: &Case) -> Engine {
    let clock = Arc::new(ManualClock::at(10 * SPAN_MS));
    Engine::new(Arc::new(stores.source(true)), rule.options(), clock).expect("an engine")
}

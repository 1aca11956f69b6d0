use fastrand::Rng;

use super::*;
use crate::matcher::{Grammar, parse_matchers};

fn silence(id: usize, matchers: &str, starts_at: TimestampMs, ends_at: TimestampMs) -> Silence {
    Silence {
        id: id.to_string(),
        matchers: parse_matchers(matchers, Grammar::Utf8).unwrap().value,
        starts_at,
        ends_at,
        updated_at: 0,
        created_by: String::new(),
        comment: String::new(),
        annotations: BTreeMap::new(),
    }
}

fn host(number: usize) -> LabelSet {
    LabelSet::from_pairs([("alertname", "HostDown"), ("instance", &format!("host-{number}"))])
}

#[test]
fn remembered_results_agree_with_plain_matching() {
    let kinds = [
        r#"instance="host-1""#,
        r#"instance=~"host-[12]""#,
        r#"instance!="host-2""#,
        r#"alertname="HostDown", instance=~".*-3""#,
        r#"alertname="Other""#,
    ]
    .map(|matchers| silence(0, matchers, 0, 0));
    for seed in 0..100 {
        let mut rng = Rng::with_seed(seed);
        let mut silencer = Silencer::default();
        let mut now = 0;
        for _ in 0..300 {
            let labels = host(rng.usize(..4));
            let mutes = |it: &&Silence| it.state(now) == SilenceState::Active && all_match(&it.matchers, &labels);
            let expected: Vec<_> = silencer.silences().iter().filter(mutes).map(|it| it.id.clone()).collect();
            match rng.usize(..10) {
                0..2 => {
                    let starts_at = now + rng.i64(-5..5);
                    let ends_at = starts_at + rng.i64(0..20);
                    let id = rng.usize(..8).to_string();
                    silencer.put(Silence { id, starts_at, ends_at, ..kinds[rng.usize(..kinds.len())].clone() });
                }
                2 => silencer.remove(&rng.usize(..8).to_string()),
                // The clock is also set back.
                3..5 => now += rng.i64(-3..6),
                5..8 => assert_eq!(silencer.mutes(&labels, now), !expected.is_empty(), "seed {seed}"),
                _ => {
                    let found: Vec<_> = silencer.silenced_by(&labels, now).iter().map(|it| it.id.clone()).collect();
                    assert_eq!(found, expected, "seed {seed}");
                }
            }
        }
    }
}

#[test]
fn an_alert_is_compared_with_a_silence_once() {
    // The index cannot rule out a negative matcher.
    let unmatched = r#"alertname!="HostDown""#;
    let mut silencer = Silencer::default();
    (0..50).for_each(|id| silencer.put(silence(id, unmatched, 0, 100)));
    let comparisons = |silencer: &Silencer, now| {
        let before = silencer.comparisons();
        for labels in (0..10).map(host) {
            assert_eq!(silencer.mutes(&labels, now), silencer.silenced_by(&labels, now).len() == 1);
        }
        silencer.comparisons() - before
    };
    assert_eq!([1, 2].map(|now| comparisons(&silencer, now)), [500, 0]);

    silencer.put(silence(0, unmatched, 0, 200));
    silencer.remove("1");
    silencer.put(silence(50, r#"alertname!="Other""#, 10, 100));
    assert_eq!([3, 10, 11, 150].map(|now| comparisons(&silencer, now)), [0, 10, 0, 0]);

    silencer.retain(|labels| *labels == host(0));
    assert_eq!(silencer.active.borrow().results.len(), 1);
}

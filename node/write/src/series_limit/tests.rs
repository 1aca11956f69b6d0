use super::Verdict::{Admit, Refuse, Wait};
use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn usage(series: u64, nodes: u64, counted_at: Duration) -> Usage {
    let limits = GlobalLimits { series: Some(1000), series_per_metric: None };
    Usage { limits, counts: Counts { series, ..Counts::default() }, counted_at, nodes, offenders: Vec::new() }
}

/// Decides on one new series of each metric.
fn verdicts(ledger: &Ledger, usage: &Usage, metrics: &[&str], now: Duration) -> Vec<Verdict> {
    let series: Vec<_> = metrics.iter().map(|metric| LabelSet::from_pairs([("__name__", *metric)])).collect();
    ledger.decide(&TenantId::anonymous(), usage, series.iter(), now).0
}

/// Offers 2,000 new series, and returns how many are admitted and how many are refused.
fn offer(ledger: &Ledger, usage: &Usage, now: Duration) -> [usize; 2] {
    let verdicts = verdicts(ledger, usage, &["m"; 2000], now);
    [Admit, Refuse].map(|kind| verdicts.iter().filter(|verdict| **verdict == kind).count())
}

#[test]
fn a_node_takes_its_share_of_the_headroom_and_refuses_only_at_the_limit() {
    let offered = [(0, 1), (100, 3), (985, 3), (999, 3), (1000, 3), (1200, 3)]
        .map(|(series, nodes)| offer(&Ledger::default(), &usage(series, nodes, SECOND), SECOND));
    assert_eq!(offered, [[1000, 0], [300, 0], [10, 0], [1, 0], [0, 2000], [0, 2000]]);
}

#[test]
fn a_grant_takes_up_headroom_until_a_count_begins_after_its_end() {
    let mut ledger = Ledger::default();
    let grant = ledger.grant(&TenantId::anonymous(), Counts { series: 600, ..Counts::default() }, SECOND);
    assert_eq!(offer(&ledger, &usage(600, 1, 2 * SECOND), 2 * SECOND), [0, 0]);
    grant.ended_at.set(3 * SECOND).unwrap();
    assert_eq!(offer(&ledger, &usage(0, 1, 2 * SECOND), 4 * SECOND), [400, 0]);
    assert_eq!(offer(&ledger, &usage(600, 1, 4 * SECOND), 4 * SECOND), [400, 0]);

    ledger.grant(&TenantId::new("other").unwrap(), Counts::default(), 60 * SECOND);
    assert_eq!(ledger.grants.len(), 1, "an idle tenant is forgotten");
    assert_eq!(offer(&ledger, &usage(0, 1, 2 * SECOND), 60 * SECOND), [0, 0], "the count is too old");
}

#[test]
fn each_metric_is_judged_by_its_own_count() {
    let mut usage = usage(9, 1, SECOND);
    usage.limits.series_per_metric = Some(5);
    usage.counts.metrics = [("full".to_owned(), 5), ("nearly".to_owned(), 4)].into();
    let series = ["full", "nearly", "nearly", "uncounted"];
    let verdicts = verdicts(&Ledger::default(), &usage, &series, SECOND);
    assert_eq!(verdicts, [Refuse, Admit, Wait, Wait]);
}

#[test]
fn usage_series_and_the_others_take_no_room_from_each_other() {
    let counts = Counts { series: 100, metrics: BTreeMap::from([(USAGE_METRIC.to_owned(), 70)]), ..Counts::default() };
    assert_eq!(counts.competing_with(["a", "b"].into_iter()), 30);
    assert_eq!(counts.competing_with([USAGE_METRIC].into_iter()), 70);
    assert_eq!(counts.competing_with(["a", USAGE_METRIC].into_iter()), 70);
}

#[test]
fn each_metric_of_alerting_has_a_bounded_reserve_that_others_cannot_use_up() {
    for (series, up, alerts, expected) in [
        (1000, 200, 0, [Refuse, Admit, Admit]),
        (1100, 300, 0, [Refuse, Refuse, Admit]),
        (1100, 5, 100, [Refuse, Admit, Refuse]),
        (5000, 99, 100, [Refuse, Admit, Refuse]),
    ] {
        let mut usage = usage(series, 1, SECOND);
        usage.counts.metrics = [("up".to_owned(), up), ("ALERTS".to_owned(), alerts)].into();
        let metrics = ["pharos_memory_any", "up", "ALERTS"];
        let verdicts = verdicts(&Ledger::default(), &usage, &metrics, SECOND);
        assert_eq!(verdicts, expected, "{usage:?}");
    }
}

#[test]
fn the_limit_per_metric_has_a_reserve_too() {
    let mut usage = usage(0, 1, SECOND);
    usage.limits = GlobalLimits { series: None, series_per_metric: Some(2000) };
    usage.counts.metrics = [("m".to_owned(), 2000), ("up".to_owned(), 2199), ("ALERTS".to_owned(), 2200)].into();
    let verdicts = verdicts(&Ledger::default(), &usage, &["m", "up", "ALERTS"], SECOND);
    assert_eq!(verdicts, [Refuse, Admit, Refuse]);
}

use super::*;

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);

fn tenant(name: &str) -> TenantId {
    TenantId::new(name).unwrap()
}

fn report(limit_bytes: u64, partitions: &[(u16, u64)]) -> Report {
    Report { limit_bytes, partitions: partitions.iter().copied().collect(), ..Report::default() }
}

fn ceilings(plan: &Plan) -> Vec<Option<u64>> {
    (0..plan.allowances.len()).map(|partition| plan.ceiling(partition)).collect()
}

/// Returns the plan of one partition at `percent` of the budget, in which the metric `m` of tenant `t` and the whole of
/// tenant `u` are offenders.
fn plan_at(percent: u64, is_reserve_spent: bool) -> Plan {
    let mut plan = Plan::of(&[&[A]], &[(A, &report(100, &[(0, percent)]))]);
    let offender =
        |label: &str| Offender { tenant: "t".into(), metric: "m".into(), label: label.into(), ..Offender::default() };
    let found = |label| Offenders {
        metrics: vec![offender(label)],
        tenants: ["u".to_owned()].into(),
        is_reserve_spent,
        ..Offenders::default()
    };
    plan.set_offenders([found(""), found("id"), found("")].iter());
    plan
}

#[test]
fn the_ceilings_share_the_room_of_the_smallest_replica() {
    let large = report(100_000, &[(0, 300), (1, 100), (2, 700)]);
    let small = report(1_000, &[(0, 300), (1, 100)]);
    let plan = Plan::of(&[&[A, B], &[A, B], &[A], &[NodeId(3)]], &[(A, &large), (B, &small)]);
    let of_small = (830 - 400) / 2;
    let of_large = (83_000 - 1_100) / 3;
    assert_eq!(ceilings(&plan), [Some(300 + of_small), Some(100 + of_small), Some(700 + of_large), None]);
    assert_eq!(plan.ratio(), 0.4);
}

#[test]
fn a_follower_that_lags_or_is_down_is_judged_by_its_expected_usage() {
    for small in [report(1_000, &[(0, 10)]), report(1_000, &[])] {
        let plan = Plan::of(&[&[A, B], &[A]], &[(A, &report(100_000, &[(0, 960), (1, 5)])), (B, &small)]);
        assert_eq!(plan.refusal(0, &tenant("t"), "m"), Some(Scope::All));
        assert_eq!(plan.refusal(1, &tenant("t"), "m"), None, "the small node has no replica of this partition");
        assert_eq!(ceilings(&plan)[0], Some(990), "essential series still have room");
    }
}

#[test]
fn refusals_widen_from_the_metric_to_the_tenant_to_all() {
    let scopes = |plan: Plan| {
        [("t", "m"), ("u", "m"), ("t", "other"), ("u", "up"), ("t", "ALERTS")]
            .map(|(name, metric)| plan.refusal(0, &tenant(name), metric).map_or("", Scope::name))
    };
    assert_eq!(scopes(plan_at(69, false)), ["", "", "", "", ""]);
    assert_eq!(scopes(plan_at(81, false)), ["metric", "", "", "", ""]);
    assert_eq!(scopes(plan_at(91, false)), ["metric", "tenant", "", "", ""]);
    assert_eq!(scopes(plan_at(300, false)), ["metric", "all", "all", "", ""]);
    assert_eq!(scopes(plan_at(300, true)), ["metric", "all", "all", "all", "all"]);
}

#[test]
fn during_a_hold_growing_tenants_wait_first_and_nobody_new_is_refused() {
    let held = |percent| {
        let plan = Plan { held_tenants: Some(["t".to_owned()].into()), ..plan_at(percent, false) };
        assert_eq!(plan.refusal(0, &tenant("v"), "m"), None);
        assert_eq!(plan.refusal(0, &tenant("t"), "m"), Some(Scope::Metric), "an earlier refusal stays");
        [("t", "other"), ("v", "m"), ("t", "up")].map(|(name, metric)| plan.holds(0, &tenant(name), metric))
    };
    assert_eq!([held(79), held(83), held(96)], [[false; 3], [true, false, false], [true, true, false]]);
}

#[test]
fn an_offender_is_named_only_to_its_own_tenant() {
    let plan = plan_at(96, false);
    let message = "all new series are refused, because the heads use 96% of their budget";
    assert_eq!(plan.explain(Scope::All, &tenant("v"), Some("m")), message);
    let cause = r#"likely cause: label "id" of metric "m""#;
    assert_eq!(plan.explain(Scope::All, &tenant("t"), Some("other")), format!("{message}; {cause}"));
    let notice = plan_at(81, false).notice(&tenant("v")).unwrap();
    assert_eq!(notice, "Memory is short: new series of another tenant are refused.");
    assert_eq!(plan_at(69, false).notice(&tenant("t")), None);
}

//! Shows on made-up traces that each check can fail, and that it accepts what the promises allow.

use super::*;
use crate::alerting::plan::Fault;
use crate::alerting::trace::Heartbeat;

const OUTAGE: RangeInclusive<u64> = 200..=400;
const SECONDS: u64 = 800;
const NODE_MISSING: (u64, &str, bool) = (225, "PharosNodeMissing", true);

/// Returns the trace of a cluster that pauses during the outage. An event is a time, a name and whether the alert fires.
fn trace(events: &[(u64, &str, bool)]) -> Trace {
    let notification = |&(second, name, is_firing): &(u64, &str, bool)| {
        let alert = Alert { name: name.to_owned(), subject: "0".to_owned() };
        Notification { second, machine: 0, alert, is_firing }
    };
    let working = Vec::from_iter((0..SECONDS).step_by(10).filter(|second| !OUTAGE.contains(second)));
    Trace {
        notifications: events.iter().map(notification).collect(),
        heartbeats: working.iter().map(|&second| Heartbeat { second, evaluated: second }).collect(),
        stored: working,
        starved: BTreeSet::new(),
    }
}

/// Returns the findings for three machines, of which two are down during the outage.
fn findings(reference: &[(u64, &str, bool)], cluster: &Trace) -> Vec<String> {
    let crash = |machine| {
        let kind = FaultKind::Lasting { machine, state: State::Killed };
        Fault { kind, from: *OUTAGE.start(), until: *OUTAGE.end() }
    };
    findings_with(vec![crash(0), crash(1)], reference, cluster)
}

fn findings_with(faults: Vec<Fault>, reference: &[(u64, &str, bool)], cluster: &Trace) -> Vec<String> {
    let plan = Plan {
        seed: 0,
        machines: 3,
        partitions: 1,
        scrape_seconds: 15,
        seconds: SECONDS,
        rules: Rule::ALL.to_vec(),
        chains_span_groups: false,
        sender_records: false,
        hosts_are_sources: true,
        symptoms: Vec::new(),
        faults,
    };
    let oracle = Oracle { plan: &plan, cluster, reference: &trace(reference) };
    oracle.findings().into_iter().map(|finding| finding.text).collect()
}

#[test]
fn a_page_or_a_resolution_needs_one_of_the_reference() {
    let page = (50, "DiskFull", true);
    assert!(findings(&[page], &trace(&[page, (300, "DiskFull", true)])).is_empty());
    assert!(findings(&[page, (715, "DiskFull", false)], &trace(&[page, (700, "DiskFull", false)])).is_empty());

    let unfounded = trace(&[page, (700, "TargetDown", true)]);
    assert_eq!(findings(&[page], &unfounded), ["false page: TargetDown{0}", "missed resolution: TargetDown{0}"]);

    let flapping = trace(&[page, (410, "DiskFull", false), (430, "DiskFull", true)]);
    assert_eq!(findings(&[page], &flapping), ["false resolution: DiskFull{0}", "missed page: DiskFull{0}"]);
}

#[test]
fn a_built_in_alert_excuses_only_the_rules_that_cannot_run() {
    let reference = [(250, "TargetDown", true), (250, "DiskFull", true)];
    let over = (430, "PharosNodeMissing", false);
    let timely = trace(&[NODE_MISSING, (290, "TargetDown", true), over, (440, "DiskFull", true)]);
    assert!(findings(&reference, &timely).is_empty());

    let late = trace(&[NODE_MISSING, over, (440, "TargetDown", true), (440, "DiskFull", true)]);
    assert_eq!(findings(&reference, &late), ["missed page: TargetDown{0}"]);
    let unreported = trace(&[(290, "TargetDown", true), (440, "DiskFull", true)]);
    assert_eq!(findings(&reference, &unreported), ["missed page: DiskFull{0}"]);
}

#[test]
fn a_starved_scrape_delays_only_the_page_of_its_own_target_and_only_for_a_while() {
    let paged = |second, starved_instance| {
        let mut cluster = trace(&[(second, "TargetDown", true)]);
        cluster.starved.insert((500, Rule::TargetDown.alert(starved_instance)));
        findings(&[(500, "TargetDown", true)], &cluster)
    };
    assert!(paged(640, 0).is_empty());
    assert_eq!(paged(640, 1), ["missed page: TargetDown{0}"]);
    assert_eq!(paged(680, 0), ["missed page: TargetDown{0}"]);
}

#[test]
fn faults_that_recur_excuse_a_page_only_for_a_while() {
    let is_overdue = |faults: &[Fault], name, delay: u64| {
        let found = findings_with(faults.to_vec(), &[(200, name, true)], &trace(&[(200 + delay, name, true)]));
        found.iter().any(|text| text.starts_with("overdue page"))
    };
    let flap = |from| Fault { kind: FaultKind::LateSender, from, until: from + 40 };
    let flapping = Vec::from_iter((0..SECONDS).step_by(60).map(flap));
    assert_eq!([300, 301].map(|delay| is_overdue(&flapping, "DiskFull", delay)), [false, true]);

    let refusing = [Fault { kind: FaultKind::RefusingOthers, from: 0, until: SECONDS }];
    assert_eq!([60, 61].map(|delay| is_overdue(&refusing, "HostAbsent", delay)), [false, true]);
}

#[test]
fn an_outage_holds_a_resolution_only_for_a_while() {
    let page = (50, "DiskFull", true);
    let reference = [page, (250, "DiskFull", false)];
    assert!(findings(&reference, &trace(&[page, (520, "DiskFull", false)])).is_empty());
    assert_eq!(findings(&reference, &trace(&[page, (600, "DiskFull", false)])), ["missed resolution: DiskFull{0}"]);
}

#[test]
fn an_outage_is_reported_once_and_blames_no_sender() {
    let twice = trace(&[NODE_MISSING, (410, "PharosIngestionStalled", true)]);
    assert_eq!(findings(&[], &twice), ["late outage report: PharosIngestionStalled{0}"]);
    assert_eq!(findings(&[], &trace(&[(410, "PharosSourceLate", true)])), ["false page about a late sender"]);
}

#[test]
fn a_node_stays_reported_for_as_long_as_the_outage_lasts() {
    let resolved = |second, machine| {
        let mut cluster = trace(&[NODE_MISSING, (second, "PharosNodeMissing", false)]);
        cluster.notifications.iter_mut().for_each(|it| it.alert.subject = peer_address(machine));
        findings(&[], &cluster)
    };
    assert_eq!(resolved(300, 1), ["early end of an outage: PharosNodeMissing{node-1:9094}"]);
    assert!(resolved(430, 1).is_empty());
    assert!(resolved(300, 2).is_empty(), "that node runs");
}

#[test]
fn the_heartbeat_stops_while_rules_cannot_run_and_only_then() {
    let changed = |change: fn(&mut Trace)| {
        let mut cluster = trace(&[]);
        change(&mut cluster);
        findings(&[], &cluster)
    };
    assert!(changed(|it| it.heartbeats.push(Heartbeat { second: 220, evaluated: 195 })).is_empty());

    let without_quorum = changed(|it| it.heartbeats.push(Heartbeat { second: 240, evaluated: 195 }));
    assert_eq!(without_quorum, ["false heartbeat: without a quorum"]);
    let without_writes = changed(|it| it.stored.retain(|second| *second < 500));
    assert_eq!(without_writes, ["false heartbeat: while no sample is stored"]);
    let repeated = changed(|it| it.heartbeats.iter_mut().for_each(|beat| beat.evaluated = beat.second.min(500)));
    assert_eq!(repeated, ["false heartbeat: without an evaluation"]);
    assert_eq!(changed(|it| it.heartbeats.retain(|beat| beat.second < 500)), ["missed heartbeat"]);
}

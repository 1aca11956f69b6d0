//! Tests targets that are distributed among nodes and move between them.

use std::sync::atomic::{AtomicUsize, Ordering};

use pharos_model::partition::TargetKey;
use tokio::time::Instant;

use super::log::Log;
use super::virtual_time::{INTERVAL_MS, VirtualClock, addresses, job_without_requests, up_of};
use super::*;

/// An `Ownership` that the test controls.
#[derive(Debug)]
struct Share {
    owns: Mutex<fn(&LabelSet) -> bool>,
    changes: watch::Sender<u64>,
    lookups: AtomicUsize,
    /// If set, `may_own` rules out all other targets.
    only_key: Mutex<Option<TargetKey>>,
}

impl Ownership for Share {
    fn owns(&self, _: &TenantId, labels: &LabelSet) -> bool {
        self.lookups.fetch_add(1, Ordering::SeqCst);
        (*self.owns.lock())(labels)
    }

    fn may_own(&self, _: &TenantId, key: TargetKey) -> bool {
        self.only_key.lock().is_none_or(|only| only == key)
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }
}

fn all(_: &LabelSet) -> bool {
    true
}

fn none(_: &LabelSet) -> bool {
    false
}

fn the_first(labels: &LabelSet) -> bool {
    labels.get("instance") == Some("t0:1")
}

struct Node {
    world: World,
    share: Arc<Share>,
}

impl Node {
    /// Starts a node that discovers the targets `t0:1`, `t1:1` and so on, and pauses for an hour between two syncs.
    async fn start(sink: &Arc<Recorder>, clock: &Arc<dyn Clock>, targets: usize, owns: fn(&LabelSet) -> bool) -> Self {
        let share = Arc::new(Share {
            owns: Mutex::new(owns),
            changes: watch::channel(0).0,
            lookups: AtomicUsize::new(0),
            only_key: Mutex::new(None),
        });
        let sync_pause = Duration::from_secs(3600);
        let sink = sink.clone();
        let clock = clock.clone();
        let ownership = share.clone();
        let setting = Setting { sink, clock, ownership, sync_pause, ..Setting::default() };
        let node = Self { world: World::within(setting), share };
        node.find(targets).await;
        node
    }

    async fn find(&self, targets: usize) {
        self.world.targets.send_replace(addresses(targets));
        self.world.apply(&[job_without_requests("j", "")]).await;
    }

    /// Reports targets without a new configuration, and lets the manager see them.
    async fn discover(&self, targets: usize) {
        self.world.targets.send_replace(addresses(targets));
        tokio::time::sleep(Duration::from_millis(1)).await;
    }

    fn known_targets(&self) -> usize {
        self.world.manager.status().pools()["j"].targets.len()
    }

    /// Changes the ownership and waits until the node scrapes `scraped` targets, which must take no virtual time.
    async fn deal(&self, owns: fn(&LabelSet) -> bool, scraped: usize) {
        let begun = Instant::now();
        *self.share.owns.lock() = owns;
        self.share.changes.send_modify(|version| *version += 1);
        self.world.wait_for_status(|pools| pools["j"].active.len() == scraped).await;
        assert_eq!(begun.elapsed(), Duration::ZERO);
    }

    fn handed_over(&self) -> f64 {
        self.world.metric("pharos_target_scrape_loops_handed_over_total")
    }
}

/// Returns a recorder and a clock for one or more nodes.
fn context() -> (Arc<Recorder>, Arc<dyn Clock>) {
    (Arc::default(), VirtualClock::start())
}

fn assert_regular(sink: &Recorder, target: usize) {
    let gaps = sink.gaps(target);
    assert!(gaps.len() >= 2 && gaps.iter().all(|gap| *gap == INTERVAL_MS), "{gaps:?}");
}

#[tokio::test(start_paused = true)]
async fn a_node_scrapes_and_lists_only_its_own_targets() {
    let (sink, clock) = context();
    let node = Node::start(&sink, &clock, 3, the_first).await;
    sink.wait_for_scrapes(0, 3).await;
    assert_eq!((sink.count(&up_of(1)), sink.count(&up_of(2))), (0, 0));
    let pools = node.world.manager.status().pools();
    assert_eq!((pools["j"].active.len(), pools["j"].elsewhere), (1, 2));
    assert_eq!(pools["j"].active[0].target.url_text, "http://t0:1/metrics");
    // The limit counts all three targets, regardless of which node scrapes them.
    let error = "target_limit exceeded (number of targets: 3, limit: 1)";
    assert_eq!(pools["j"].active[0].last_scrape().error, error);
    assert_eq!(node.world.metric("prometheus_target_scrape_pool_targets{scrape_job=\"j\"}"), 1.0);
    assert_eq!(node.world.metric("pharos_target_scrape_pool_targets_elsewhere{scrape_job=\"j\"}"), 2.0);
}

#[tokio::test(start_paused = true)]
async fn a_target_goes_on_at_its_next_owner_in_its_phase_and_without_markers() {
    let (sink, clock) = context();
    let a = Node::start(&sink, &clock, 2, all).await;
    let b = Node::start(&sink, &clock, 2, none).await;
    sink.wait_for_scrapes(0, 3).await;
    for (from, to) in [(&a, &b), (&b, &a), (&a, &b)] {
        tokio::time::sleep(Duration::from_millis(123)).await;
        from.deal(none, 0).await;
        to.deal(all, 2).await;
        sink.wait_for_scrapes(0, 3).await;
    }
    assert_regular(&sink, 0);
    assert_regular(&sink, 1);
    assert!(!sink.has_markers());
    assert_eq!((a.handed_over(), b.handed_over()), (4.0, 2.0));
    let elsewhere = |node: &Node| node.world.metric("pharos_target_scrape_pool_targets_elsewhere{scrape_job=\"j\"}");
    assert_eq!((elsewhere(&a), elsewhere(&b)), (2.0, 0.0));
}

#[tokio::test(start_paused = true)]
async fn a_new_owner_scrapes_the_targets_that_it_has_discovered_during_the_sync_pause() {
    let (sink, clock) = context();
    let node = Node::start(&sink, &clock, 2, none).await;
    node.discover(3).await;
    node.discover(4).await;
    assert!(node.known_targets() < 4);

    node.deal(all, 4).await;
}

#[tokio::test(start_paused = true)]
async fn the_first_targets_after_a_new_configuration_do_not_wait_for_the_sync_pause() {
    let (sink, clock) = context();
    let node = Node::start(&sink, &clock, 2, all).await;
    // Discovery publishes as soon as it gets a configuration, before its mechanisms have found anything.
    node.discover(0).await;
    node.world.apply(&[job_without_requests("j", "")]).await;

    node.discover(3).await;
    assert_eq!(node.known_targets(), 3);
    node.discover(4).await;
    assert_eq!(node.known_targets(), 3);
}

#[tokio::test(start_paused = true)]
async fn two_owners_at_once_give_their_samples_the_same_times() {
    let (sink, clock) = context();
    let _a = Node::start(&sink, &clock, 2, all).await;
    sink.wait_for_scrapes(0, 2).await;
    tokio::time::sleep(Duration::from_millis(123)).await;
    let b = Node::start(&sink, &clock, 2, none).await;
    b.deal(all, 2).await;
    sink.wait_for_scrapes(0, 6).await;
    let gaps = sink.gaps(0);
    assert!(gaps.iter().all(|gap| [0, INTERVAL_MS].contains(gap)), "{gaps:?}");
    assert!(gaps.iter().filter(|gap| **gap == 0).count() >= 2, "{gaps:?}");
}

#[tokio::test(start_paused = true)]
async fn a_target_that_leaves_the_configuration_ends_its_series_at_its_owner_alone() {
    let (sink, clock) = context();
    let (other_sink, _) = context();
    let owner = Node::start(&sink, &clock, 2, all).await;
    let other = Node::start(&other_sink, &clock, 2, all).await;
    sink.wait_for_scrapes(0, 1).await;
    other_sink.wait_for_scrapes(0, 1).await;
    other.deal(none, 0).await;
    for node in [&owner, &other] {
        node.find(0).await;
    }
    sink.wait_for("ended", |sink| sink.ended(&up_of(0)) && sink.ended(&up_of(1))).await;
    assert!(!other_sink.has_markers());
    let pools = other.world.manager.status().pools();
    assert_eq!((pools["j"].active.len(), pools["j"].elsewhere), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_target_that_comes_back_for_another_node_ends_no_series() {
    let (sink, clock) = context();
    let node = Node::start(&sink, &clock, 2, all).await;
    sink.wait_for_scrapes(0, 1).await;
    node.find(0).await;
    *node.share.owns.lock() = none;
    node.find(2).await;
    tokio::time::sleep(Duration::from_millis(10 * INTERVAL_MS as u64)).await;
    assert!(!sink.has_markers());
    assert_eq!(sink.count(&up_of(0)), 1);
}

#[tokio::test(start_paused = true)]
async fn a_target_whose_address_and_owner_change_at_once_ends_no_series() {
    let (sink, clock) = context();
    let node = Node::start(&sink, &clock, 2, all).await;
    sink.wait_for_scrapes(0, 1).await;
    *node.share.owns.lock() = none;
    node.world.apply(&[job_without_requests("j", "metrics_path: /other")]).await;
    tokio::time::sleep(Duration::from_millis(10 * INTERVAL_MS as u64)).await;
    assert!(!sink.has_markers());
    assert_eq!(node.world.manager.status().pools()["j"].elsewhere, 2);
}

/// Waits for the first scrape and blocks its append in the store.
async fn hold_first_scrape(sink: &Recorder) {
    sink.held.send_replace(true);
    assert!(sink.waiting.subscribe().wait_for(|waiting| *waiting > 0).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn the_scrape_under_way_is_the_last_one() {
    let (sink, clock) = context();
    let node = Node::start(&sink, &clock, 2, the_first).await;
    hold_first_scrape(&sink).await;
    node.deal(none, 0).await;
    assert_eq!(sink.count(&up_of(0)), 0);
    sink.held.send_replace(false);
    sink.wait_for("stored", |sink| sink.count(&up_of(0)) == 1).await;
    tokio::time::sleep(Duration::from_millis(10 * INTERVAL_MS as u64)).await;
    assert_eq!(sink.count(&up_of(0)), 1);
    assert!(!sink.has_markers());
}

#[tokio::test(start_paused = true)]
async fn a_target_that_moves_to_another_node_and_disappears_is_not_marked_stale_here() {
    let (sink, clock) = context();
    let node = Node::start(&sink, &clock, 2, the_first).await;
    hold_first_scrape(&sink).await;
    node.deal(none, 0).await;
    node.find(0).await;
    sink.held.send_replace(false);
    sink.wait_for("stored", |sink| sink.count(&up_of(0)) == 1).await;
    tokio::time::sleep(Duration::from_millis(10 * INTERVAL_MS as u64)).await;
    assert!(!sink.has_markers());
}

#[tokio::test(start_paused = true)]
async fn a_target_regained_while_its_last_scrape_is_under_way_goes_on_in_its_loop() {
    let (sink, clock) = context();
    let node = Node::start(&sink, &clock, 2, the_first).await;
    hold_first_scrape(&sink).await;
    for _ in 0..3 {
        node.deal(none, 0).await;
        node.deal(the_first, 1).await;
    }
    sink.held.send_replace(false);
    sink.wait_for_scrapes(0, 4).await;
    assert_regular(&sink, 0);
    // After the first scrape, the series are appended by handle.
    assert_eq!(sink.kept.lock().fresh.iter().sum::<usize>(), 5);
}

#[tokio::test(start_paused = true)]
async fn a_target_regained_after_its_loop_ended_keeps_its_phase() {
    let (sink, clock) = context();
    let node = Node::start(&sink, &clock, 2, the_first).await;
    sink.wait_for_scrapes(0, 2).await;
    for _ in 0..3 {
        tokio::time::sleep(Duration::from_millis(123)).await;
        node.deal(none, 0).await;
        tokio::time::sleep(Duration::from_millis(1)).await;
        node.deal(the_first, 1).await;
    }
    sink.wait_for_scrapes(0, 3).await;
    assert_regular(&sink, 0);
    assert!(!sink.has_markers());
    assert_eq!(sink.kept.lock().fresh.iter().sum::<usize>(), 10);
}

#[tokio::test(start_paused = true)]
async fn an_ownership_change_checks_each_target_once_and_touches_only_moved_ones() {
    const TARGETS: usize = 3000;
    let tenth = |labels: &LabelSet| labels.get("instance").is_some_and(|instance| instance.ends_with("7:1"));
    let (sink, clock) = context();
    let node = Node::start(&sink, &clock, TARGETS, tenth).await;
    sink.wait_for("scraped", |sink| sink.kept.lock().series.len() == TARGETS / 10 * 5).await;
    let status = node.world.manager.status();
    let before = status.pools();

    // This ownership change does not affect this node.
    node.share.lookups.store(0, Ordering::SeqCst);
    node.deal(tenth, TARGETS / 10).await;
    while node.share.lookups.load(Ordering::SeqCst) < TARGETS {
        tokio::task::yield_now().await;
    }
    assert!(Arc::ptr_eq(&before, &status.pools()));
    assert_eq!(node.share.lookups.load(Ordering::SeqCst), TARGETS);

    node.deal(the_first, 1).await;
    assert!(node.share.lookups.load(Ordering::SeqCst) <= 3 * TARGETS);
    assert_eq!(node.handed_over(), (TARGETS / 10) as f64);
    node.deal(all, TARGETS).await;
    assert_eq!(status.pools()["j"].elsewhere, 0);
}

#[tokio::test(start_paused = true)]
async fn a_takeover_relabels_only_the_gained_target_and_gives_what_its_owner_had() {
    let (sink, clock) = context();
    let owner = Node::start(&sink, &clock, 100, the_first).await;
    let target = owner.world.target().target;
    let node = Node::start(&sink, &clock, 100, none).await;

    node.share.lookups.store(0, Ordering::SeqCst);
    *node.share.only_key.lock() = Some(target.key());
    node.deal(the_first, 1).await;
    assert_eq!(node.share.lookups.load(Ordering::SeqCst), 1);
    assert_eq!(node.world.target().target, target);
}

#[tokio::test]
async fn samples_that_the_other_owner_stored_first_are_no_mistake_of_the_target() {
    let (log, _guard) = Log::start();
    let (server, _) = serving("a 1\n").await;
    let world = World::new();
    world.sink.kept.lock().refuse =
        ["a", "scrape_duration_seconds"].map(|name| (name, RejectReason::DuplicateTimestamp)).into();
    world.discover(&[("j", &server.address.to_string())]);
    world.apply(&[job("j", "")]).await;
    world.sink.wait_for("scraped", |sink| sink.last(UP) == Some(1.0)).await;
    while world.metric("pharos_target_scrapes_sample_other_owner_total") == 0.0 {
        tokio::task::yield_now().await;
    }
    let reported = log.line("another node scraped the target").unwrap();
    assert!(reported.ends_with("num_dropped=1"), "{reported}");
}

#[tokio::test(start_paused = true)]
async fn targets_that_no_other_node_knows_are_scraped_by_who_found_them() {
    let (sink, clock) = context();
    let node = Node::start(&sink, &clock, 0, none).await;
    let group = |address: &str, is_local| {
        Arc::new(TargetGroup { targets: vec![address.to_owned()], is_local, ..TargetGroup::default() })
    };
    let found = vec![group("own:1", true), group("common:1", false)];
    node.world.targets.send_replace(Arc::new(BTreeMap::from([("j".to_owned(), found)])));
    node.world.apply(&[job_without_requests("j", "")]).await;
    node.world.wait_for_status(|pools| pools["j"].active.len() == 1 && pools["j"].elsewhere == 1).await;
    assert_eq!(node.world.target().target.labels.get("instance"), Some("own:1"));
    node.deal(all, 2).await;
    node.deal(none, 1).await;
}

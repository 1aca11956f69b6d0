use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use pharos_alerting::notifier::{Alert, AlertBatch, Notifier};
use pharos_model::{Clock, LabelSet, Matcher, TimestampMs};
use prometheus::Registry;
use tokio::time::{Instant, sleep};

use super::journal::Journal;
use super::{Alertmanager, Peers, Senders, Settings, Shared};
use crate::alerts::merge::PostedAlert;
use crate::alerts::store::Limits;
use crate::api::AlertFilter;
use crate::config::Config;
use crate::deliver::NodeId;
use crate::dispatch::{ALERT_WORK, ActiveConfig, Options, PIECE_ALERTS, Record, STEP_WORK};
use crate::matcher::Grammar;
use crate::mute::silence::Silence;
use crate::send::metrics::Metrics;
use crate::send::{Message, SendResult, Sender};

const CONFIG: &str = "
route: {receiver: team, group_by: [alertname], group_wait: 10s, group_interval: 1m}
receivers: [{name: team, webhook_configs: [{url: 'http://localhost'}]}]
";
const START: TimestampMs = 1_790_000_000_000;

/// A clock that follows Tokio's time, which tests advance without waiting.
#[derive(Debug)]
struct TestClock(Instant);

impl Clock for TestClock {
    fn now_ms(&self) -> TimestampMs {
        START + self.monotonic().as_millis() as i64
    }

    fn monotonic(&self) -> Duration {
        self.0.elapsed()
    }
}

/// An in-process network that connects the nodes.
#[derive(Debug, Default)]
struct Network(Mutex<BTreeMap<NodeId, Weak<Shared>>>);

#[derive(Debug)]
struct PeersOf(NodeId, usize, Arc<Network>);

#[async_trait]
impl Peers for PeersOf {
    fn alive_peers(&self) -> BTreeSet<NodeId> {
        let nodes = self.2.0.lock();
        nodes.iter().filter(|(id, node)| **id != self.0 && node.strong_count() > 0).map(|(id, _)| *id).collect()
    }

    fn members(&self) -> usize {
        self.1
    }

    async fn send(&self, to: NodeId, messages: Bytes) -> Result<(), String> {
        let node = self.2.0.lock().get(&to).and_then(Weak::upgrade).ok_or("gone")?;
        Alertmanager(node).receive(self.0, &messages).map_err(|error| error.to_string())
    }

    async fn save(&self, on: NodeId) -> Result<(), String> {
        let node = self.2.0.lock().get(&on).and_then(Weak::upgrade).ok_or("gone")?;
        node.save().await
    }
}

#[derive(Clone, Debug, Default)]
struct Inbox(Arc<Mutex<Vec<String>>>);

#[async_trait]
impl Sender for Inbox {
    async fn send(&self, message: &Message) -> SendResult {
        sleep(Duration::from_millis(100)).await;
        let names = |alerts: &[Arc<crate::alerts::Alert>]| {
            alerts.iter().map(|it| it.labels.get_or_empty("alertname").to_owned()).collect::<Vec<_>>().join("+")
        };
        self.0.lock().push(format!("{}: {}/{}", message.group_key, names(&message.firing), names(&message.resolved)));
        SendResult::Accepted { receiver_data: BTreeMap::new() }
    }
}

fn start(id: NodeId, members: usize, dir: &Path, network: &Arc<Network>, inbox: &Inbox) -> Alertmanager {
    start_delayed(id, members, dir, network, inbox, Duration::ZERO)
}

fn start_delayed(
    id: NodeId,
    members: usize,
    dir: &Path,
    network: &Arc<Network>,
    inbox: &Inbox,
    start_delay: Duration,
) -> Alertmanager {
    let options = Options {
        settle_timeout: Duration::from_secs(30),
        retention_ms: 3_600_000,
        alerts: Limits::default(),
        external_url: "http://localhost".into(),
    };
    let metrics = Metrics::register(&Registry::new()).unwrap();
    let settings = Settings {
        options,
        files: Arc::new(pharos_fs::Disk),
        metrics,
        gc_interval: Duration::from_secs(1800),
        start_delay,
        observer: None,
        owner: None,
    };
    let config = Config::parse(CONFIG, Path::new(""), Grammar::Either).unwrap();
    let senders = Senders::from([("team".to_owned(), vec![Arc::new(inbox.clone()) as Arc<dyn Sender>])]);
    let peers = Arc::new(PeersOf(id, members, network.clone()));
    let clock = Arc::new(TestClock(Instant::now()));
    let node = Alertmanager::open(id, dir, settings, ActiveConfig::new(config, 1), senders, peers, clock).unwrap();
    network.0.lock().insert(id, Arc::downgrade(&node.0));
    tokio::spawn(node.clone().run());
    node
}

fn posted(name: &str) -> PostedAlert {
    PostedAlert { labels: [("alertname".to_owned(), name.to_owned())].into(), ..PostedAlert::default() }
}

#[tokio::test(start_paused = true)]
async fn one_of_several_nodes_notifies_and_any_other_sends_the_end() {
    let network = Arc::default();
    let inbox = Inbox::default();
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let mut nodes: Vec<_> = (1..).zip(&dirs).map(|(id, dir)| start(id, 3, dir.path(), &network, &inbox)).collect();
    sleep(Duration::from_secs(10)).await;
    // Post to one node only.
    let response = nodes[0].post(vec![posted("Down"), PostedAlert::default()], false).await;
    assert_eq!((response.accepted.len(), response.invalid.len()), (1, 1));
    assert!(
        nodes[1].inspect(|view| view.dispatcher.alerts().all_posted().count()) == 1,
        "it was there when it was accepted"
    );
    sleep(Duration::from_secs(100)).await;
    assert_eq!(*inbox.0.lock(), [r#"{}:{alertname="Down"}: Down/"#]);
    let gone = nodes.remove(0);
    gone.finish().await;
    drop(gone);
    sleep(Duration::from_secs(600)).await;
    assert_eq!(inbox.0.lock()[1..], [r#"{}:{alertname="Down"}: /Down"#]);
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_disk_hangs_keeps_its_built_in_alert_firing_on_its_peers() {
    let network = Arc::default();
    let inbox = Inbox::default();
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let nodes: Vec<_> = (1..).zip(&dirs).map(|(id, dir)| start(id, 3, dir.path(), &network, &inbox)).collect();
    sleep(Duration::from_secs(10)).await;

    let _hanging = nodes[0].0.journal.lock().await;
    for _ in 0..100 {
        let now = nodes[0].context().now;
        let alert = Alert {
            labels: LabelSet::from_pairs([("alertname", "Stalled")]),
            annotations: Default::default(),
            starts_at: START,
            ends_at: Some(now + 30_000),
            generator_url: "".into(),
        };
        let alerts = vec![alert];
        nodes[0].raise(&AlertBatch {
            group: "g".into(),
            record: 0,
            slot: now,
            interval_ms: 2000,
            is_newest: true,
            alerts,
        });
        sleep(Duration::from_secs(2)).await;

        let fires =
            nodes[1].inspect(|view| view.dispatcher.alerts().all_posted().any(|it| it.alert.fires(view.ctx.as_of())));
        assert!(fires, "{} ms after the start", now - START);
    }
}

#[tokio::test(start_paused = true)]
async fn alerts_of_rules_reach_every_node_and_a_restart_keeps_the_notification_log() {
    let network = Arc::default();
    let inbox = Inbox::default();
    let dir = tempfile::tempdir().unwrap();
    let batch = |slot: i64, ends_at: Option<i64>| {
        let alert = Alert {
            labels: LabelSet::from_pairs([("alertname", "Rule")]),
            annotations: Default::default(),
            starts_at: START,
            ends_at,
            generator_url: "".into(),
        };
        Arc::new(AlertBatch {
            group: "rules.yml;g".into(),
            record: 0,
            slot: START + slot,
            interval_ms: 15_000,
            is_newest: true,
            alerts: vec![alert],
        })
    };
    let node = start(1, 1, dir.path(), &network, &inbox);
    node.notify(batch(0, None));
    sleep(Duration::from_secs(20)).await;
    assert_eq!(inbox.0.lock().len(), 1);
    node.finish().await;
    drop(node);
    let node = start(1, 1, dir.path(), &network, &inbox);
    node.notify(batch(30_000, None));
    sleep(Duration::from_secs(200)).await;
    assert_eq!(inbox.0.lock().len(), 1, "it was told before");
    node.notify(batch(300_000, Some(START + 290_000)));
    sleep(Duration::from_secs(61)).await;
    assert_eq!(inbox.0.lock()[1..], [r#"{}:{alertname="Rule"}: /Rule"#]);
}

#[tokio::test(start_paused = true)]
async fn notifications_sent_in_isolation_reach_peers_after_a_restart() {
    let network: Arc<Network> = Arc::default();
    let inbox = Inbox::default();
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let one = start(1, 2, dirs[0].path(), &network, &inbox);
    let other = start(2, 2, dirs[1].path(), &network, &inbox);
    sleep(Duration::from_secs(10)).await;
    one.post(vec![posted("A")], false).await;
    sleep(Duration::from_secs(30)).await;
    // Disconnect the nodes from each other.
    network.0.lock().clear();
    one.post(vec![posted("B"), posted("C")], false).await;
    sleep(Duration::from_secs(30)).await;
    assert_eq!(inbox.0.lock().len(), 3);
    one.finish().await;
    drop(one);
    network.0.lock().insert(2, Arc::downgrade(&other.0));
    let one = start(1, 2, dirs[0].path(), &network, &inbox);
    sleep(Duration::from_secs(20)).await;
    let known = |node: &Alertmanager| node.inspect(|view| view.dispatcher.log().since(0).count());
    assert_eq!((known(&one), known(&other)), (3, 3));
}

#[tokio::test(start_paused = true)]
async fn an_alert_is_not_accepted_while_a_disk_that_fails_may_come_back() {
    let network = Arc::default();
    let inbox = Inbox::default();
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("alerts");
    let node = start(1, 1, &dir, &network, &inbox);
    std::fs::remove_dir(&dir).unwrap();
    let post = tokio::spawn({
        let node = node.clone();
        async move { node.post(vec![posted("A")], false).await }
    });
    sleep(Duration::from_secs(3)).await;
    assert!(!post.is_finished() && inbox.0.lock().is_empty());
    std::fs::create_dir(&dir).unwrap();
    assert_eq!(post.await.unwrap().accepted.len(), 1);
    assert!(std::fs::read_dir(&dir).unwrap().count() > 0);
}

#[tokio::test(start_paused = true)]
async fn an_unavailable_disk_does_not_block_notifications() {
    let network = Arc::default();
    let inbox = Inbox::default();
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("alerts");
    let node = start(1, 1, &dir, &network, &inbox);
    std::fs::remove_dir(&dir).unwrap();
    assert_eq!(node.post(vec![posted("A")], false).await.accepted.len(), 1);
    sleep(Duration::from_secs(40)).await;
    assert_eq!(inbox.0.lock().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn alerts_are_accepted_but_not_notified_during_the_start_delay() {
    let network = Arc::default();
    let inbox = Inbox::default();
    let dir = tempfile::tempdir().unwrap();
    let node = start_delayed(1, 1, dir.path(), &network, &inbox, Duration::from_secs(100));
    assert_eq!(node.post(vec![posted("A")], false).await.accepted.len(), 1);
    sleep(Duration::from_secs(99)).await;
    assert_eq!(inbox.0.lock().len(), 0);
    sleep(Duration::from_secs(3)).await;
    assert_eq!(inbox.0.lock().len(), 1);
}

/// Makes writes of the journal in `dir` fail as on a full disk.
fn fill_disk(dir: &Path) {
    std::os::unix::fs::symlink("/dev/full", dir.join("notification-log.fresh")).unwrap();
}

fn alerts_on_disk(dir: &Path) -> usize {
    let (_, records) = Journal::open(Arc::new(pharos_fs::Disk), dir).unwrap();
    records.iter().filter(|record| matches!(record, Record::Alert(_))).count()
}

#[tokio::test(start_paused = true)]
async fn alerts_that_a_full_disk_cannot_save_are_not_acknowledged_but_are_notified_and_saved_later() {
    let network = Arc::default();
    let inbox = Inbox::default();
    let dir = tempfile::tempdir().unwrap();
    let node = start(1, 1, dir.path(), &network, &inbox);
    fill_disk(dir.path());
    // The second request changes nothing in memory, and the third arrives while writes are suspended.
    for name in ["A", "A", "B"] {
        let error = node.post(vec![posted(name)], false).await.unsaved.unwrap();
        assert!(error.contains("No space left"), "{error}");
    }
    assert!(node.counts().is_log_unwritable);
    // The failed write has removed the link, so there is room again.
    sleep(Duration::from_secs(8)).await;
    assert_eq!((alerts_on_disk(dir.path()), node.counts().is_log_unwritable), (2, false));
    sleep(Duration::from_secs(8)).await;
    assert_eq!(inbox.0.lock().len(), 2);
    assert_eq!(node.post(vec![posted("C")], false).await.unsaved, None);
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_full_disk_acknowledges_alerts_only_if_a_peer_has_saved_them() {
    for is_peer_full in [false, true] {
        let network = Arc::default();
        let inbox = Inbox::default();
        let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let nodes: Vec<_> = (1..).zip(&dirs).map(|(id, dir)| start(id, 2, dir.path(), &network, &inbox)).collect();
        sleep(Duration::from_secs(10)).await;
        dirs[..=usize::from(is_peer_full)].iter().for_each(|dir| fill_disk(dir.path()));
        assert_eq!(nodes[0].post(vec![posted("A")], false).await.unsaved.is_some(), is_peer_full);
        assert_eq!(alerts_on_disk(dirs[1].path()), usize::from(!is_peer_full));
        for node in nodes {
            node.finish().await;
        }
    }
}

#[test]
fn a_task_that_waits_for_the_dispatcher_stalls_no_other_task() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let _entered = runtime.enter();
    let dir = tempfile::tempdir().unwrap();
    let node = start(1, 1, dir.path(), &Arc::default(), &Inbox::default());
    let (responds, response) = std::sync::mpsc::channel();

    let busy = node.0.dispatcher.lock();
    let waiting = node.clone();
    runtime.spawn(async move {
        tokio::spawn(async move { responds.send(()) });
        waiting.posted_bytes()
    });
    let responded = response.recv_timeout(Duration::from_secs(60));
    drop(busy);
    assert_eq!(responded, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn listings_of_several_steps_have_every_alert() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(1, 1, dir.path(), &Arc::default(), &Inbox::default());
    let count = STEP_WORK / ALERT_WORK + 1;
    node.post((0..count).map(|number| posted(&number.to_string())).collect(), false).await;
    let stored = r#"{"version": 1, "matchers": [{"name": "alertname", "op": "=~", "value": "1.?"}],
        "starts_at_ms": 0, "ends_at_ms": 9000000000000, "updated_at_ms": 0, "created_by": "", "comment": ""}"#;
    node.change_silences(|silencer| silencer.put(Silence::from_stored("1", stored).unwrap()));

    let listed = |filter| node.snapshot(&filter, &Arc::default(), &"".into()).alerts(&filter).len();
    assert_eq!(listed(AlertFilter::default()), count);
    assert_eq!(listed(AlertFilter { silenced: false, ..AlertFilter::default() }), count - 11);
    assert_eq!(listed(AlertFilter { matchers: vec![Matcher::equal("alertname", "7")], ..AlertFilter::default() }), 1);
    assert_eq!((node.counts().alerts["active"], node.counts().alerts["suppressed"]), (count - 11, 11));
    let groups = node.notifications();
    assert_eq!((groups.len(), groups.iter().flat_map(|group| &group.muted).count()), (count, 11));
}

#[tokio::test(start_paused = true)]
async fn only_its_own_notification_waits_for_a_large_log_entry() {
    let inbox = Inbox::default();
    let dir = tempfile::tempdir().unwrap();
    let node = start(1, 1, dir.path(), &Arc::default(), &inbox);
    let of_storm = |number: usize| {
        let mut alert = posted("Storm");
        alert.labels.extend([("number".to_owned(), number.to_string())]);
        alert
    };

    // The entry takes as long to encode as this is held.
    let turn = node.0.large_turn.lock().await;
    node.post((0..=PIECE_ALERTS).map(of_storm).collect(), false).await;
    sleep(Duration::from_secs(15)).await;
    assert_eq!(node.post(vec![posted("Small")], false).await.unsaved, None);
    sleep(Duration::from_secs(15)).await;
    assert_eq!(*inbox.0.lock(), [r#"{}:{alertname="Small"}: Small/"#]);

    drop(turn);
    sleep(Duration::from_secs(100)).await;
    assert_eq!(inbox.0.lock().len(), 2);
    let (_, records) = Journal::open(Arc::new(pharos_fs::Disk), dir.path()).unwrap();
    let Some(Record::Entry(row)) = records.last() else { panic!("the last row is not a log entry") };
    assert_eq!(row.entry.notified.values().filter(|it| !it.renotify).count(), PIECE_ALERTS + 1);
}

//! The runtime of a node's Alertmanager. It executes the commands of the [`Dispatcher`] using the real clock, disk,
//! network and receivers.

mod counts;
mod dry_run;
mod journal;
mod listing;
mod lock;
mod notify;
mod outbox;
mod saving;
mod sending;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::select_ok;
use parking_lot::{Mutex, RwLock};
use pharos_fs::FileSystem;
use pharos_model::Clock;
use tokio::sync::{Notify, oneshot};
use tokio::time::{sleep, timeout};
use tokio_util::task::TaskTracker;
use tracing::{debug, warn};

use crate::alerts::merge::PostedAlert;
use crate::alerts::store::Limits;
use crate::config::Config;
use crate::deliver::NodeId;
use crate::deliver::notification_log::LogKey;
use crate::dispatch::{ActiveConfig, Command, Context, Dispatcher, LogRow, Options, PeerMessage, PostResult};
use crate::import::nflog::NflogEntry;
use crate::mute::silence::Silencer;
pub use crate::send::Senders;
use crate::send::metrics::Metrics;

pub use crate::alerts::labels::AlertLabels;
pub use counts::Counts;
pub use dry_run::DryRun;
use journal::Journal;
use lock::{DispatcherLock, visiting};
pub use notify::forward;
use outbox::Outbox;
use saving::WriteFailure;
pub use sending::{AttemptObserver, Owner};
use sending::{FailedNotification, Receiver, receivers};

/// Maximum time that a request which posts alerts waits for another node to receive them.
const REPLICATION_WAIT_MAX: Duration = Duration::from_secs(2);
/// How often a request polls whether a starting node has received its peers' state. The settle timeout bounds the total
/// wait.
const SETTLED_POLL: Duration = Duration::from_millis(50);
/// The number of posted alerts that are applied at once.
const POST_BATCH_ALERTS: usize = 500;
/// Maximum time that shutdown waits for notifications in flight.
const FINISH_MAX: Duration = Duration::from_secs(10);
/// Maximum time that the main loop sleeps. Each iteration also checks whether outdated alerts and log entries are due
/// for removal.
const WAKE_MAX: Duration = Duration::from_secs(1);

/// The other nodes of the cluster.
#[async_trait]
pub trait Peers: fmt::Debug + Send + Sync {
    fn alive_peers(&self) -> BTreeSet<NodeId>;
    /// Returns the number of cluster members, including this node.
    fn members(&self) -> usize;
    /// Sends encoded messages to a peer. On success, the peer has received them.
    async fn send(&self, to: NodeId, messages: Bytes) -> Result<(), String>;
    /// Makes a peer call [`Alertmanager::save`]. On success, all that it has received is on its disk.
    async fn save(&self, on: NodeId) -> Result<(), String>;
}

/// A handle to this node's Alertmanager. Clones share the same state.
#[derive(Clone, Debug)]
pub struct Alertmanager(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    dispatcher: DispatcherLock,
    receivers: RwLock<BTreeMap<String, Vec<Receiver>>>,
    alert_labels: RwLock<AlertLabels>,
    peers: Arc<dyn Peers>,
    clock: Arc<dyn Clock>,
    /// The task that holds this lock also writes the records of all tasks that wait for it (group commit).
    journal: tokio::sync::Mutex<Journal>,
    /// The large log entries that the journal does not have yet. Encoding one takes too long for a group commit.
    large_rows: Mutex<BTreeMap<LogKey, LogRow>>,
    /// Held while a large log entry is encoded and written, so that only one is in memory in that form.
    large_turn: tokio::sync::Mutex<()>,
    /// The error of the last write to the journal, until a write succeeds.
    write_failure: Mutex<Option<WriteFailure>>,
    outbox: Outbox,
    gc_interval: Duration,
    /// The time on the monotonic clock from which this node may send notifications.
    notifies_from: Duration,
    metrics: Metrics,
    observer: Option<Arc<dyn AttemptObserver>>,
    owner: Option<Arc<dyn Owner>>,
    /// The most recent failure for each log key. A successful notification removes it.
    failed_notifications: Mutex<HashMap<LogKey, FailedNotification>>,
    wake: Notify,
    ends: AtomicBool,
    tasks: TaskTracker,
}

/// Read access to the dispatcher, with the time and cluster state at which it is inspected.
#[derive(Debug)]
pub struct View<'a> {
    pub dispatcher: &'a Dispatcher,
    pub ctx: &'a Context,
}

#[derive(Clone, Debug)]
pub struct Settings {
    pub options: Options,
    /// The file system that has the journal.
    pub files: Arc<dyn FileSystem>,
    pub metrics: Metrics,
    /// The value of `--alerts.gc-interval`.
    pub gc_interval: Duration,
    /// How long after its start this node sends no notifications (`--dispatch.start-delay`).
    pub start_delay: Duration,
    pub observer: Option<Arc<dyn AttemptObserver>>,
    /// `None` for the operator's own Alertmanager.
    pub owner: Option<Arc<dyn Owner>>,
}

impl Alertmanager {
    /// Restores the state that is stored in `dir`. Nothing happens until [`Self::run`] is called.
    pub fn open(
        me: NodeId,
        dir: &Path,
        settings: Settings,
        active_config: Arc<ActiveConfig>,
        senders: Senders,
        peers: Arc<dyn Peers>,
        clock: Arc<dyn Clock>,
    ) -> io::Result<Self> {
        let (journal, records) = Journal::open(settings.files, dir)?;
        let ctx = context(&*peers, &*clock, false);
        let dispatcher = Dispatcher::new(me, settings.options, active_config, records, &ctx);

        Ok(Self(Arc::new(Shared {
            dispatcher: DispatcherLock::new(dispatcher),
            receivers: RwLock::new(receivers(senders)),
            alert_labels: RwLock::default(),
            outbox: Outbox::new(peers.clone()),
            peers,
            clock,
            journal: tokio::sync::Mutex::new(journal),
            large_rows: Mutex::default(),
            large_turn: tokio::sync::Mutex::default(),
            write_failure: Mutex::default(),
            gc_interval: settings.gc_interval,
            notifies_from: ctx.monotonic.saturating_add(settings.start_delay),
            metrics: settings.metrics,
            observer: settings.observer,
            owner: settings.owner,
            failed_notifications: Mutex::default(),
            wake: Notify::new(),
            ends: AtomicBool::new(false),
            tasks: TaskTracker::new(),
        })))
    }

    /// Applies a new configuration.
    pub fn apply(&self, config: Config, version: u64, senders: Senders) {
        *self.0.receivers.write() = receivers(senders);
        let ctx = self.context();
        let active_config = ActiveConfig::new(config, version);
        self.0.dispatcher.work(|dispatcher| {
            dispatcher.warnings_for(&active_config).iter().for_each(|warning| warn!("{warning}"));
            dispatcher.apply(active_config, &ctx);
        });
        self.0.wake.notify_one();
    }

    /// Returns the warnings that an operator should see before `config` is applied.
    pub fn warnings_for(&self, config: &Config) -> Vec<String> {
        let next = ActiveConfig::new(config.clone(), 0);
        self.0.dispatcher.work(|dispatcher| dispatcher.warnings_for(&next))
    }

    pub fn set_alert_limits(&self, limits: Limits) {
        self.0.dispatcher.lock().set_alert_limits(limits);
    }

    /// Returns the estimated memory of the posted alerts.
    pub fn posted_bytes(&self) -> usize {
        self.0.dispatcher.lock().alerts().posted_bytes()
    }

    /// Refuses new posted alerts beyond this size, in addition to their limits.
    pub fn set_posted_ceiling(&self, bytes: usize) {
        self.0.dispatcher.lock().set_posted_ceiling(bytes);
    }

    pub fn change_silences(&self, change: impl FnOnce(&mut Silencer)) {
        change(self.0.dispatcher.lock().silencer_mut());
    }

    /// Sets the configured rule groups and their evaluation intervals. The names are those used in alert batches.
    pub fn set_rule_groups(&self, groups: &BTreeMap<Arc<str>, Duration>) {
        self.0.dispatcher.lock().set_rule_groups(groups, &self.context());
    }

    /// Imports the notification log of another Alertmanager. Must be called before [`Self::run`]. Returns the number of
    /// new entries, and a reason for each entry that was skipped.
    pub fn import_log(&self, notified: Vec<NflogEntry>) -> (usize, Vec<String>) {
        let ctx = self.context();
        self.0.dispatcher.lock().import_log(notified, &ctx)
    }

    /// Calls `inspect` with the dispatcher locked. The closure must be quick, because it blocks all other work.
    pub fn inspect<R>(&self, inspect: impl FnOnce(View<'_>) -> R) -> R {
        let ctx = self.context();
        inspect(View { dispatcher: &self.0.dispatcher.lock(), ctx: &ctx })
    }

    /// Accepts alerts from a client. Before returning, it writes the accepted alerts to the local disk and, if any peer
    /// is alive, waits briefly until one has received them. If no disk takes them, they are notified all the same, and
    /// [`PostResult::unsaved`] says that the request must not be acknowledged.
    pub async fn post(&self, alerts: Vec<PostedAlert>, legacy_names: bool) -> PostResult {
        while !self.0.dispatcher.in_turn(|it| it.lock().accepts_alerts(&self.context())).await {
            sleep(SETTLED_POLL).await;
        }

        let ctx = self.context();
        let mut alerts = alerts.into_iter();
        let mut posted = PostResult::default();
        while alerts.len() > 0 {
            // The lock and the thread are released between batches, so that a large request does not stall others.
            let batch: Vec<_> = alerts.by_ref().take(POST_BATCH_ALERTS).collect();
            let post = |it: &DispatcherLock| visiting(batch.len(), || it.lock().post(batch, legacy_names, &ctx));
            posted.extend(self.0.dispatcher.in_turn(post).await);
            if alerts.len() > 0 {
                tokio::task::yield_now().await;
            }
        }

        self.0.wake.notify_one();
        if posted.accepted.is_empty() {
            return posted;
        }

        let message = PeerMessage::Posted(posted.accepted.clone());
        let copies: Vec<_> = ctx.alive_peers.iter().map(|to| self.0.enqueue(*to, message.clone(), true)).collect();
        let copied = async {
            let is_elsewhere =
                copies.is_empty() || matches!(timeout(REPLICATION_WAIT_MAX, select_ok(copies)).await, Ok(Ok(_)));
            if !is_elsewhere {
                debug!("no other node has the posted alerts yet");
            }
        };

        if let ((), Err(error)) = tokio::join!(copied, self.0.save_small())
            && !self.0.save_on_a_peer(&message, &ctx.alive_peers).await
        {
            posted.unsaved = Some(error);
        }
        posted
    }

    /// Handles a JSON array of messages from a peer.
    pub fn receive(&self, from: NodeId, messages: &[u8]) -> Result<(), serde_json::Error> {
        let messages: Vec<PeerMessage> = serde_json::from_slice(messages)?;
        let ctx = self.context();
        for message in messages {
            let mut dispatcher = self.0.dispatcher.lock();
            let commands = visiting(dispatcher.alerts_for(&message), || dispatcher.receive(from, message, &ctx));
            drop(dispatcher);
            self.0.carry_out(commands);
        }
        self.0.wake.notify_one();
        Ok(())
    }

    /// Runs the main loop until [`Self::finish`] is called.
    pub async fn run(self) {
        let mut cleaned_at = self.0.clock.monotonic();
        let mut saved_at = cleaned_at;
        while !self.0.ends.load(Ordering::Relaxed) {
            let ctx = self.context();
            if ctx.monotonic >= cleaned_at + self.0.gc_interval {
                cleaned_at = ctx.monotonic;
                self.0.dispatcher.work(|dispatcher| dispatcher.forget_outdated(&ctx));
            }
            let (commands, wait) = self.0.dispatcher.in_turn(|_| self.0.tick()).await;
            self.0.carry_out(commands);
            self.0.retry_failed_write();
            if ctx.monotonic >= saved_at + saving::PEER_ENTRIES_INTERVAL && self.0.save_entries_of_peers() {
                saved_at = ctx.monotonic;
            }
            let _ = timeout(wait.min(WAKE_MAX), self.0.wake.notified()).await;
        }
    }

    /// Shuts down: stops acquiring leases, transfers those that are not in use, and waits for notifications in flight.
    pub async fn finish(&self) {
        self.0.ends.store(true, Ordering::Relaxed);
        let (commands, _) = self.0.tick();
        self.0.carry_out(commands);
        self.0.wake.notify_one();
        self.0.tasks.close();
        if timeout(FINISH_MAX, self.0.tasks.wait()).await.is_err() {
            warn!("shutting down with notifications still in flight");
        }
        // A failure has been logged.
        let _ = self.0.save().await;
    }

    fn context(&self) -> Context {
        self.0.context()
    }
}

fn context(peers: &dyn Peers, clock: &dyn Clock, is_passive: bool) -> Context {
    Context {
        now: clock.now_ms(),
        monotonic: clock.monotonic(),
        alive_peers: Arc::new(peers.alive_peers()),
        members: peers.members(),
        acquires_no_leases: is_passive,
    }
}

impl Shared {
    fn context(&self) -> Context {
        let is_passive = self.ends.load(Ordering::Relaxed) || self.clock.monotonic() < self.notifies_from;
        context(&*self.peers, &*self.clock, is_passive)
    }

    /// Returns the commands of one tick, and the time until the next.
    fn tick(&self) -> (Vec<Command>, Duration) {
        let mut dispatcher = self.dispatcher.lock();
        let ctx = self.context();
        let alerts = if dispatcher.wake_after(&ctx).is_zero() { dispatcher.size() } else { 0 };
        let commands = visiting(alerts, || dispatcher.tick(&ctx));
        (commands, dispatcher.wake_after(&ctx))
    }

    fn carry_out(self: &Arc<Self>, commands: Vec<Command>) {
        for command in commands {
            match command {
                Command::Send { to, message } => drop(self.enqueue(to, message, false)),
                Command::Save(key) => drop(self.tasks.spawn(self.clone().save_for(key))),
                Command::Attempt(key) => drop(self.tasks.spawn(self.clone().attempt(key))),
            }
        }
    }

    /// Queues a message for a peer. With `wants_receipt`, the returned channel completes once the peer has the message,
    /// and fails if the message is lost.
    fn enqueue(&self, to: NodeId, message: PeerMessage, wants_receipt: bool) -> oneshot::Receiver<()> {
        let (receipt, received) = oneshot::channel();
        if let Some(queue) = self.outbox.push(to, message, wants_receipt.then_some(receipt)) {
            self.tasks.spawn(self.outbox.clone().empty(queue));
        }
        received
    }

    async fn save_for(self: Arc<Self>, key: LogKey) {
        // A full disk does not hold back notifications. At worst, one is repeated after a restart.
        let _ = self.save_entry(&key).await;
        let commands = self.dispatcher.in_turn(|it| it.lock().saved(&key, &self.context())).await;
        self.carry_out(commands);
    }
}

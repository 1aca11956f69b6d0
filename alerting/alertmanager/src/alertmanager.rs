//! A node's Alertmanager in the process: carries out what the [`Dispatcher`] decides, with clock, disk, network and receivers.

mod counts;
mod journal;
mod notify;
mod outbox;
mod sending;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::select_ok;
use parking_lot::{Mutex, RwLock};
use pharos_model::{Clock, TimestampMs};
use tokio::sync::{Notify, oneshot};
use tokio::time::{sleep, timeout};
use tokio_util::task::TaskTracker;
use tracing::{debug, warn};

use crate::alerts::merge::PostedAlert;
use crate::config::Config;
use crate::deliver::NodeId;
use crate::deliver::notification_log::LogKey;
use crate::dispatch::{
    ActiveConfig, Command, Context, Dispatcher, GroupNotifications, Options, PeerMessage, PostResult,
};
use crate::import::nflog::NflogEntry;
use crate::mute::silence::Silences;
use crate::send::Sender;
use crate::send::metrics::Metrics;

pub use counts::Counts;
use journal::Journal;
pub use notify::AlertLabels;
use outbox::Outbox;
use sending::{FailedNotification, Receiver, receivers};

/// Longest wait for another node to have posted alerts, too.
const COPY_MAX: Duration = Duration::from_secs(2);
/// How often it is looked whether a node that starts has received the others' state; the settle timeout bounds that.
const SETTLED_POLL: Duration = Duration::from_millis(50);
/// Longest wait at the end for what is being sent.
const FINISH_MAX: Duration = Duration::from_secs(10);
/// A disk that took nothing is left alone for so long. Then everything is written.
const JOURNAL_BACKOFF: Duration = Duration::from_secs(10);
/// A disk that fails, other than by being full, is tried again for so long, and whoever relies on it waits: a node whose disk is gone may be
/// about to end, and nobody would know what it has sent or received.
const JOURNAL_RETRY_MAX: Duration = Duration::from_secs(5);
const JOURNAL_RETRY: Duration = Duration::from_millis(500);
/// How often outdated alerts and entries are looked for, at the least.
const WAKE_MAX: Duration = Duration::from_secs(1);

/// The other nodes of the cluster.
#[async_trait]
pub trait Peers: fmt::Debug + Send + Sync {
    fn alive_peers(&self) -> BTreeSet<NodeId>;
    /// How many nodes the cluster has, with this one.
    fn members(&self) -> usize;
    /// Whether all of them know how to agree on leases.
    fn support_leases(&self) -> bool;
    /// Whether all of them know [`PeerMessage::Unchanged`].
    fn know_digests(&self) -> bool;
    /// Another node has the messages once this returns.
    async fn send(&self, to: NodeId, messages: Bytes) -> Result<(), String>;
}

/// The senders of each receiver, in the order of its integrations.
pub type Senders = BTreeMap<String, Vec<Arc<dyn Sender>>>;

/// Clones share it.
#[derive(Clone, Debug)]
pub struct Alertmanager(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    dispatcher: Mutex<Dispatcher>,
    receivers: RwLock<BTreeMap<String, Vec<Receiver>>>,
    alert_labels: RwLock<AlertLabels>,
    peers: Arc<dyn Peers>,
    clock: Arc<dyn Clock>,
    /// Whoever has it writes for all who wait.
    journal: tokio::sync::Mutex<Journal>,
    outbox: Outbox,
    gc_interval: Duration,
    metrics: Metrics,
    /// What failed last and was not sent since.
    failed_notifications: Mutex<HashMap<LogKey, FailedNotification>>,
    wake: Notify,
    ends: AtomicBool,
    /// When there was a quorum last.
    quorum_at: AtomicI64,
    tasks: TaskTracker,
}

/// What there is to see, and when it is looked at.
#[derive(Debug)]
pub struct View<'a> {
    pub dispatcher: &'a Dispatcher,
    pub ctx: &'a Context,
}

#[derive(Clone, Debug)]
pub struct Settings {
    pub options: Options,
    pub metrics: Metrics,
    /// `--alerts.gc-interval`
    pub gc_interval: Duration,
}

impl Alertmanager {
    /// Goes on with what `dir` has. Nothing happens before [`Self::run`].
    pub fn open(
        me: NodeId,
        dir: &Path,
        settings: Settings,
        active_config: Arc<ActiveConfig>,
        senders: Senders,
        peers: Arc<dyn Peers>,
        clock: Arc<dyn Clock>,
    ) -> io::Result<Self> {
        let (journal, records) = Journal::open(dir)?;
        let ctx = context(&*peers, &*clock, false);
        let dispatcher = Dispatcher::new(me, settings.options, active_config, records, &ctx);
        Ok(Self(Arc::new(Shared {
            dispatcher: Mutex::new(dispatcher),
            receivers: RwLock::new(receivers(senders)),
            alert_labels: RwLock::default(),
            outbox: Outbox::new(peers.clone()),
            peers,
            clock,
            journal: tokio::sync::Mutex::new(journal),
            gc_interval: settings.gc_interval,
            metrics: settings.metrics,
            failed_notifications: Mutex::default(),
            wake: Notify::new(),
            ends: AtomicBool::new(false),
            quorum_at: AtomicI64::new(ctx.as_of().quorum_at),
            tasks: TaskTracker::new(),
        })))
    }

    /// Puts another configuration into force.
    pub fn apply(&self, config: Config, version: u64, senders: Senders) {
        *self.0.receivers.write() = receivers(senders);
        let (ctx, active_config) = (self.context(), ActiveConfig::new(config, version));
        let mut dispatcher = self.0.dispatcher.lock();
        dispatcher.warnings_for(&active_config).iter().for_each(|warning| warn!("{warning}"));
        dispatcher.apply(active_config, &ctx);
        drop(dispatcher);
        self.0.wake.notify_one();
    }

    /// What people should know of a configuration before it is put into force.
    pub fn warnings_for(&self, config: &Config) -> Vec<String> {
        let next = ActiveConfig::new(config.clone(), 0);
        self.inspect(|view| view.dispatcher.warnings_for(&next))
    }

    pub fn change_silences(&self, change: impl FnOnce(&mut Silences)) {
        change(self.0.dispatcher.lock().silences_mut());
    }

    /// The configured rule groups, as batches name them, with their intervals.
    pub fn set_rule_groups(&self, groups: &BTreeMap<Arc<str>, Duration>) {
        self.0.dispatcher.lock().set_rule_groups(groups, &self.context());
    }

    /// Takes over the notification log of another Alertmanager, before [`Self::run`]. Returns how much was news, and what has no place here, and why.
    pub fn import_log(&self, notified: Vec<NflogEntry>) -> (usize, Vec<String>) {
        let ctx = self.context();
        self.0.dispatcher.lock().import_log(notified, &ctx)
    }

    /// For a moment: everything else waits.
    pub fn inspect<R>(&self, inspect: impl FnOnce(View<'_>) -> R) -> R {
        let ctx = self.context();
        inspect(View { dispatcher: &self.0.dispatcher.lock(), ctx: &ctx })
    }

    /// Which receiver was notified of what, as this node knows it.
    pub fn notifications(&self) -> Vec<GroupNotifications> {
        let mut groups = self.inspect(|view| view.dispatcher.notifications(view.ctx));
        let failed_notifications = self.0.failed_notifications.lock();
        for receiver in groups.iter_mut().flat_map(|group| &mut group.receivers) {
            receiver.last_error = failed_notifications.get(&receiver.log_key).map(|failure| failure.message.clone());
        }
        groups
    }

    /// Takes alerts from outside. Those that are accepted are on disk here and, where a peer is alive, there too.
    pub async fn post(&self, alerts: Vec<PostedAlert>, legacy_names: bool) -> PostResult {
        while !self.inspect(|view| view.dispatcher.accepts_alerts(view.ctx)) {
            sleep(SETTLED_POLL).await;
        }
        let ctx = self.context();
        let posted = self.0.dispatcher.lock().post(alerts, legacy_names, &ctx);
        self.0.wake.notify_one();
        if posted.accepted.is_empty() {
            return posted;
        }
        let message = PeerMessage::Posted(posted.accepted.clone());
        let copies: Vec<_> = ctx.alive_peers.iter().map(|to| self.0.enqueue(*to, message.clone(), true)).collect();
        let copied = async {
            let is_elsewhere = copies.is_empty() || matches!(timeout(COPY_MAX, select_ok(copies)).await, Ok(Ok(_)));
            if !is_elsewhere {
                debug!("no other node has the posted alerts yet");
            }
        };
        tokio::join!(copied, self.0.save());
        posted
    }

    /// Messages of a peer.
    pub fn receive(&self, from: NodeId, messages: &[u8]) -> Result<(), serde_json::Error> {
        let messages: Vec<PeerMessage> = serde_json::from_slice(messages)?;
        let ctx = self.context();
        for message in messages {
            let commands = self.0.dispatcher.lock().receive(from, message, &ctx);
            self.0.carry_out(commands);
        }
        self.0.wake.notify_one();
        Ok(())
    }

    /// Works until [`Self::finish`] is called.
    pub async fn run(self) {
        let mut cleaned_at = self.0.clock.monotonic();
        while !self.0.ends.load(Ordering::Relaxed) {
            let ctx = self.context();
            if ctx.monotonic >= cleaned_at + self.0.gc_interval {
                cleaned_at = ctx.monotonic;
                self.0.dispatcher.lock().forget_outdated(&ctx);
            }
            let (commands, wait) = {
                let mut dispatcher = self.0.dispatcher.lock();
                (dispatcher.tick(&ctx), dispatcher.wake_after(&ctx))
            };
            self.0.carry_out(commands);
            let _ = timeout(wait.min(WAKE_MAX), self.0.wake.notified()).await;
        }
    }

    /// Takes no more leases, gives away those that wait, and finishes what is being sent.
    pub async fn finish(&self) {
        self.0.ends.store(true, Ordering::Relaxed);
        let commands = self.0.dispatcher.lock().tick(&self.context());
        self.0.carry_out(commands);
        self.0.wake.notify_one();
        self.0.tasks.close();
        if timeout(FINISH_MAX, self.0.tasks.wait()).await.is_err() {
            warn!("notifications were still being sent when this node had to end");
        }
        self.0.save().await;
    }

    fn context(&self) -> Context {
        self.0.context()
    }
}

fn context(peers: &dyn Peers, clock: &dyn Clock, ends: bool) -> Context {
    Context {
        now: clock.now_ms(),
        monotonic: clock.monotonic(),
        alive_peers: Arc::new(peers.alive_peers()),
        members: peers.members(),
        quorum_at: TimestampMs::MIN,
        acquires_no_leases: ends || !peers.support_leases(),
        knows_digests: peers.know_digests(),
    }
}

impl Shared {
    fn context(&self) -> Context {
        let ctx = context(&*self.peers, &*self.clock, self.ends.load(Ordering::Relaxed));
        let ctx = Context { quorum_at: self.quorum_at.load(Ordering::Relaxed), ..ctx };
        self.quorum_at.store(ctx.as_of().quorum_at, Ordering::Relaxed);
        ctx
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

    /// What comes back ends once the other node has the message, or fails.
    fn enqueue(&self, to: NodeId, message: PeerMessage, wants_receipt: bool) -> oneshot::Receiver<()> {
        let (receipt, received) = oneshot::channel();
        if self.outbox.push(to, message, wants_receipt.then_some(receipt)) {
            self.tasks.spawn(self.outbox.clone().empty(to));
        }
        received
    }

    /// Writes to disk what is not there. A disk that is full keeps nobody from being notified: other nodes have the log too.
    async fn save(&self) {
        let mut journal = self.journal.lock().await;
        let begun = self.clock.monotonic();
        if journal.backoff_until > begun && !self.ends.load(Ordering::Relaxed) {
            return;
        }
        loop {
            let (records, all) = {
                let mut dispatcher = self.dispatcher.lock();
                let records = dispatcher.unsaved();
                let all = journal.is_outgrown().then(|| dispatcher.records());
                (records, all)
            };
            let Err(error) = journal.write(records, all).await else { return };
            let now = self.clock.monotonic();
            let is_full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
            if is_full || now >= begun + JOURNAL_RETRY_MAX {
                journal.backoff_until = now + JOURNAL_BACKOFF;
                return warn!(%error, "the notification log cannot be written");
            }
            sleep(JOURNAL_RETRY).await;
        }
    }

    async fn save_for(self: Arc<Self>, key: LogKey) {
        self.save().await;
        let commands = self.dispatcher.lock().saved(&key, &self.context());
        self.carry_out(commands);
    }
}

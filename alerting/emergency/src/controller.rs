//! Starts and stops the evaluation on this node, and sends the alerts of the ledger.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join4};
use parking_lot::Mutex;
use pharos_rules::gap::times::{ELECTION_MS, LASTING_MS, TICK_MS, duration};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;
use tracing::{error, info, warn};

use crate::context::Context;
use crate::exchange::Role;
use crate::targets::OutageStart;
use crate::witness::{ClusterView, Witness};
use crate::{charges, session};

const RESEND_INTERVAL: Duration = Duration::from_secs(15);

/// Runs for as long as the node does.
pub fn run(context: Arc<Context>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let witness = Arc::<Mutex<Witness>>::default();
        let controller = Controller { context: context.clone(), witness: witness.clone(), session: None, sent: None };
        join4(charges::run(&context), ask(&context, &witness), context.exchange.run(), controller.run()).await;
    })
}

/// Collects the evidence about an outage.
async fn ask(context: &Context, witness: &Mutex<Witness>) {
    loop {
        sleep(duration(TICK_MS)).await;
        let view = context.exchange.view();
        let has_rules = || context.host.rule_managers().iter().any(|(_, manager)| manager.settings().is_some());
        if view.affected.is_empty() {
            continue;
        }
        if !context.is_enabled || !has_rules() {
            *witness.lock() = Witness::default();
            continue;
        }

        let mut responses = context.host.knock(view.missing).await;
        // A node that has returned meanwhile may have responded as the leader that this node has elected.
        let view = context.exchange.view();
        if view.affected.is_empty() {
            continue;
        }
        responses.retain(|node, _| view.missing.contains(node));
        let agreeing = context.exchange.roles().values().filter(|role| **role != Role::Normal).count();
        witness.lock().observe(&view, responses, agreeing, context.clock.monotonic());
    }
}

struct Controller {
    context: Arc<Context>,
    witness: Arc<Mutex<Witness>>,
    session: Option<AbortOnDropHandle<()>>,
    /// The version of the ledger that was last sent, and when.
    sent: Option<(u64, Duration)>,
}

impl Controller {
    async fn run(mut self) {
        loop {
            let view = self.context.exchange.view();
            let now = self.context.clock.monotonic();
            if view.affected.is_empty() {
                let led_since = self.context.exchange.peers_led_since();
                self.witness.lock().observe_contact(&view, led_since, now);
            }
            let confirmed_for = self.witness.lock().confirmed_for(now);

            let role = self.role(&view, confirmed_for);
            self.context.exchange.set_role(role);
            self.start_or_stop(role, confirmed_for);
            self.age_ledger(role);
            self.send_alerts(role);
            pharos_tick::tick(session::INTERVAL).await;
        }
    }

    fn role(&self, view: &ClusterView, confirmed_for: Option<Duration>) -> Role {
        let has_started = self.session.is_some();
        let is_left_to_peer = self.context.exchange.roles().into_iter().any(|(peer, role)| match role {
            Role::Normal | Role::Unconfirmed => false,
            Role::Candidate => peer < view.own && !has_started,
            Role::Preparing | Role::Evaluating => peer < view.own || !has_started,
        });
        match confirmed_for {
            _ if view.affected.is_empty() => Role::Normal,
            None => Role::Unconfirmed,
            Some(time) if is_left_to_peer || time < duration(ELECTION_MS) => Role::Candidate,
            Some(time) if time < duration(LASTING_MS) => Role::Preparing,
            Some(_) => Role::Evaluating,
        }
    }

    fn start_or_stop(&mut self, role: Role, confirmed_for: Option<Duration>) {
        let Context { exchange, clock, host, metrics, .. } = &*self.context;
        metrics.active.set(i64::from(role == Role::Evaluating));
        // The quorum may be lost again at once, so the evaluation keeps its samples and timers, but releases nothing.
        if role == Role::Normal && confirmed_for.is_some() {
            return metrics.unevaluated_rules.set(0);
        }

        if !matches!(role, Role::Preparing | Role::Evaluating) {
            if self.session.take().is_some() {
                info!("stopped the emergency evaluation");
            }
            exchange.scrapes.lock().take();
            return metrics.unevaluated_rules.set(0);
        }

        if self.session.as_ref().is_some_and(|session| !session.is_finished()) {
            return;
        }

        match host.runtime() {
            Ok(runtime) => {
                warn!(
                    "starting an emergency evaluation: partitions have no leader, so this node scrapes their targets"
                );
                let outage = OutageStart::from_timeline(exchange.gaps.lock().timeline(), clock.now_ms());
                let session = session::run(self.context.clone(), outage, self.witness.clone());
                self.session = Some(AbortOnDropHandle::new(runtime.spawn(session)));
            }
            Err(error) => error!(%error, "cannot start the threads for an emergency evaluation"),
        }
    }

    /// The time in which leaders adopt the alerts starts only once this node reaches all of them.
    fn age_ledger(&self, role: Role) {
        let Context { exchange, clock, .. } = &*self.context;
        let has_leaders = exchange.led_for_ms().is_some();
        let served_for = self.witness.lock().served_for();

        let mut ledger = exchange.ledger.lock();
        ledger.supersede(served_for.as_millis() as i64);
        if role != Role::Normal || !has_leaders {
            ledger.keep_alerts(clock.now_ms());
        }
        ledger.expire(clock.now_ms());
    }

    /// Sends the alerts when they change and before they expire. While a peer evaluates, that is left to it.
    fn send_alerts(&mut self, role: Role) {
        let Context { exchange, clock, host, metrics, .. } = &*self.context;
        // A peer that has just become reachable may know that the alerts are superseded.
        if role != Role::Evaluating && exchange.has_unasked_peers() {
            return;
        }

        let ledger = exchange.ledger.lock().clone();
        metrics.alerts.set(ledger.alert_count() as i64);

        let now = clock.monotonic();
        let is_sent = self.sent.is_some_and(|(version, at)| version == ledger.version && now < at + RESEND_INTERVAL);
        let is_left_to_peer = role != Role::Evaluating && exchange.roles().values().any(|it| *it == Role::Evaluating);
        if is_sent || is_left_to_peer || ledger.alert_count() == 0 {
            return;
        }

        self.sent = Some((ledger.version, now));
        for (tenant, manager) in host.rule_managers() {
            let Some(settings) = manager.settings() else { continue };
            let batches = ledger.batches(&tenant, &settings.external_url, clock.now_ms());
            for batch in batches.into_iter().map(Arc::new) {
                manager.ports().notifiers.iter().for_each(|notifier| notifier.notify(batch.clone()));
            }
        }
    }
}

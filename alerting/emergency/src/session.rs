//! One emergency evaluation: a scrape manager and the rule managers of all tenants, around one temporary head.

use std::cell::LazyCell;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_alerting::annotations::Annotations;
use pharos_ingest::scrape::{ScrapeManager, ScrapeMetrics, ScrapeOptions, ScrapeStatus};
use pharos_model::time::rfc3339;
use pharos_model::{LabelSet, TenantId, TimestampMs};
use pharos_rules::configured_group::ConfiguredGroup;
use pharos_rules::emergency_alerts::{EmergencyAlert, EmergencyAlerts};
use pharos_rules::gap::times::{CATCH_UP_MS, RESPONSE_MS, TICK_MS, duration};
use pharos_rules::group::Rule;
use pharos_rules::input_warning::InputWarningKind;
use pharos_rules::manager::{Leadership, Ports, RuleManager, Settings};
use pharos_rules::metrics::RuleMetrics;
use pharos_rules::state::GroupState;
use prometheus::Registry;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::catch_up;
use crate::context::Context;
use crate::head::{Head, TenantHead};
use crate::ledger::Entry;
use crate::plan::Plan;
use crate::store::{Auditor, EmergencyStore};
use crate::targets::{AffectedTargets, OutageStart, Surveyor, key, up_selector};
use crate::witness::Witness;

/// The interval at which a session and its controller look for work.
pub(crate) const INTERVAL: Duration = duration(TICK_MS / 2);
/// Changed rules end a session only after this time, because the next one starts with an empty head.
const RESTART_AFTER_MIN: Duration = Duration::from_secs(60);
/// The annotation that marks the alerts of an emergency evaluation.
const ANNOTATION: &str = "pharos_outage";
const EMPTY_REGISTRY: &str = "a new registry has no metrics that could collide";

/// The rules of one tenant.
struct Ruler {
    tenant: TenantId,
    regular: Arc<RuleManager>,
    manager: Arc<RuleManager>,
    /// The groups as they were configured when the session started.
    planned: HashMap<Arc<str>, Arc<ConfiguredGroup>>,
    /// The newest slot of each group whose alerts have been collected.
    collected: HashMap<Arc<str>, TimestampMs>,
    /// The results that are not in the ledger yet, oldest first. The session ends if they are not confirmed soon.
    held: VecDeque<HeldAlerts>,
}

struct HeldAlerts {
    /// The monotonic time at which the outage must still be confirmed.
    until: Duration,
    group: Arc<str>,
    entry: Entry,
}

/// Runs until the rules change. Dropping the future stops all scrapes and evaluations.
pub(crate) async fn run(context: Arc<Context>, outage: OutageStart, witness: Arc<Mutex<Witness>>) {
    let started = Instant::now();
    let groups = all_groups(&context);
    let regular = context.host.rule_managers();
    let head = Arc::new(Head::new(context.memory.loan(), context.head_bytes_max, context.metrics.clone()));
    let targets =
        Arc::new(AffectedTargets::new(context.host.clone(), regular.iter().map(|(tenant, _)| tenant.clone())));
    targets.set_partitions(&context.exchange.view().affected);
    let scraper = start_scraper(&context, &head, &targets);
    *context.exchange.scrapes.lock() = Some(scraper.status());

    let mut prepared = Vec::new();
    for (tenant, regular) in regular {
        let head = TenantHead { head: head.clone(), tenant };
        let surveyor = Surveyor {
            targets: targets.clone(),
            scrapes: scraper.status(),
            outage,
            started_at: context.clock.now_ms(),
            lookback_ms: context.lookback_ms,
            starvations: Default::default(),
        };
        prepared.push((prepare(&context, &regular, head, surveyor), regular));
    }

    // The head must know what to keep before the first scrape, and the targets must be known before the first evaluation.
    follow_jobs(&context, &scraper).await;
    let mut rulers = Vec::new();
    for (auditor, regular) in prepared {
        rulers.extend(Ruler::start(&context, auditor, regular, outage).await);
    }

    while started.elapsed() < RESTART_AFTER_MIN || all_groups(&context) == groups {
        sleep(INTERVAL).await;
        targets.set_partitions(&context.exchange.view().affected);
        follow_jobs(&context, &scraper).await;
        rulers.iter_mut().for_each(|ruler| ruler.collect_alerts(&context, &scraper.status(), outage));

        let confirmed_at = witness.lock().releasable_until(context.clock.monotonic());
        if let Some(confirmed_at) = confirmed_at {
            rulers.iter_mut().for_each(|ruler| ruler.release_alerts(&context, confirmed_at));
            context.metrics.unevaluated_rules.set(rulers.iter().map(Ruler::unevaluated_rules).sum::<usize>() as i64);
        }
    }
}

fn all_groups(context: &Context) -> Vec<Arc<ConfiguredGroup>> {
    context.host.rule_managers().iter().flat_map(|(_, manager)| manager.configured()).collect()
}

fn start_scraper(context: &Context, head: &Arc<Head>, targets: &Arc<AffectedTargets>) -> ScrapeManager {
    let options = ScrapeOptions {
        sink: head.clone(),
        ownership: targets.clone(),
        metrics: ScrapeMetrics::new(&Registry::new()).expect(EMPTY_REGISTRY),
        // No other node reads these scrapes.
        starvation_listener: None,
        ..context.scraping.options.clone()
    };
    ScrapeManager::start(options, context.scraping.targets.clone())
}

/// Gives `scraper` the jobs of the regular scrape manager. One that fails is logged, and its series remain in doubt.
async fn follow_jobs(context: &Context, scraper: &ScrapeManager) {
    let jobs: Vec<_> = context.scraping.status.pools().values().map(|pool| pool.config.clone()).collect();
    let is_applied = scraper.status().pools().values().map(|pool| &pool.config).eq(&jobs);
    if !is_applied {
        scraper.apply(&jobs).await;
    }
}

fn prepare(context: &Context, regular: &RuleManager, head: TenantHead, surveyor: Surveyor) -> Arc<Auditor> {
    let plan = Plan::new(regular.configured());
    head.keep(&up_selector(), 0);
    for (input, reach_ms) in plan.reaches() {
        head.keep(&input.matchers, reach_ms.saturating_add(context.lookback_ms));
    }
    let replicas = context.host.replicas(&head.tenant, Arc::new(head.clone()));
    Arc::new(Auditor::new(plan, head, replicas, surveyor, context.clock.clone()))
}

impl Ruler {
    /// Returns `None` if the tenant has no groups.
    async fn start(
        context: &Context,
        auditor: Arc<Auditor>,
        regular: Arc<RuleManager>,
        outage: OutageStart,
    ) -> Option<Self> {
        let mut settings = Settings::clone(&*regular.settings()?);
        // An alert from before the outage must not be taken for a new one, even if this evaluation starts late.
        settings.outage.tolerance_ms = settings.outage.tolerance_ms.max(context.clock.now_ms() - outage.earliest());

        let tenant = auditor.head.tenant.clone();
        let groups = auditor.plan.groups.iter().map(|group| catch_up::with_whole_intervals(group)).collect();
        let planned = auditor.plan.groups.iter().map(|group| (group.key(), group.clone())).collect();
        let manager = Arc::new(RuleManager::new(Ports {
            store: Arc::new(EmergencyStore::new(auditor, context.exchange.clone())),
            log: None,
            leadership: Arc::new(LeadsAll),
            notifiers: Vec::new(),
            metrics: RuleMetrics::register(&Registry::new()).expect(EMPTY_REGISTRY),
            permits: None,
            ..regular.ports().clone()
        }));

        manager.apply(groups, &settings).await;
        context.exchange.managers.lock().insert(tenant.to_string(), Arc::downgrade(&manager));
        Some(Self { tenant, regular, manager, planned, collected: HashMap::new(), held: VecDeque::new() })
    }

    /// Takes the results of new evaluations, unless their rules have changed meanwhile.
    fn collect_alerts(&mut self, context: &Context, scrapes: &ScrapeStatus, outage: OutageStart) {
        let current = self.regular.configured();
        let errors = LazyCell::new(|| scrape_errors(scrapes, &self.tenant));
        for (configured, state) in self.manager.states() {
            let Some(slot) = state.evaluated_at.and(state.slot) else { continue };
            let planned = self.planned.get(&configured.key());
            let is_current = || planned.is_some_and(|planned| current.iter().any(|it| it.raises_alerts_of(planned)));
            if self.collected.insert(configured.key(), slot) != Some(slot) && is_current() {
                let state =
                    Arc::new(EmergencyAlerts { slot, alerts: new_alerts(&configured, &state, outage, &errors) });
                let entry = Entry { interval_ms: configured.interval_ms, outage_at: context.clock.now_ms(), state };
                // A node that is being cut off sees its targets fail before it misses its witness.
                let until = context.clock.monotonic() + duration(RESPONSE_MS);
                self.held.push_back(HeldAlerts { until, group: configured.key(), entry });
            }
        }
    }

    fn release_alerts(&mut self, context: &Context, confirmed_at: Duration) {
        while let Some(held) = self.held.pop_front_if(|held| held.until <= confirmed_at) {
            context.exchange.ledger.lock().add(self.tenant.as_str(), &held.group, held.entry);
        }
    }

    fn unevaluated_rules(&self) -> usize {
        let states = self.manager.states();
        let evaluated = states.iter().flat_map(|(configured, state)| configured.group.rules.iter().zip(&state.rules));
        let complete = evaluated.filter(|(_, state)| {
            let is_withheld = state.input_warnings.iter().any(|warning| warning.kind == InputWarningKind::Withheld);
            state.evaluated_at.is_some() && state.error.is_none() && !is_withheld
        });
        let is_alerting = |rule: &&Rule| matches!(rule, Rule::Alerting(_));
        let all = self.manager.configured().iter().flat_map(|it| &it.group.rules).filter(is_alerting).count();
        all - complete.map(|(rule, _)| rule).filter(is_alerting).count()
    }
}

/// Returns the error of each target whose last scrape has failed, by its [`key`].
fn scrape_errors(scrapes: &ScrapeStatus, tenant: &TenantId) -> HashMap<LabelSet, String> {
    let pools = scrapes.pools();
    let own = pools.values().flat_map(|pool| &pool.active).filter(|status| status.target.tenant == *tenant);
    let errors = own.map(|status| (status, status.last_scrape().error)).filter(|(_, error)| !error.is_empty());
    errors.map(|(status, error)| (key(&status.target.labels), error)).collect()
}

/// Returns the pending alerts, and those that have started to fire during the outage.
fn new_alerts(
    configured: &ConfiguredGroup,
    state: &GroupState,
    outage: OutageStart,
    scrape_errors: &HashMap<LabelSet, String>,
) -> Vec<EmergencyAlert> {
    let note = format!(
        "Pharos has had no quorum since {}. This alert is based on samples that are not stored, and is not resolved \
         before the quorum is back.",
        rfc3339(outage.noticed_at)
    );

    // The timers of a rule that has been failing for longer are not handed over.
    let confirmed_after = state.evaluated_at.map(|at| at - CATCH_UP_MS);
    let mut alerts = Vec::new();
    for (rule, state) in configured.group.rules.iter().zip(&state.rules) {
        let expression: Arc<str> = rule.query().into();
        let Rule::Alerting(rule) = rule else { continue };
        for (labels, alert) in state.alerts.iter().filter(|(_, alert)| alert.is_active()) {
            let annotations = match alert.fired_at {
                None if state.failing_since.is_some() && state.failing_since < confirmed_after => continue,
                None => Annotations::default(),
                Some(at) if at < outage.noticed_at => continue,
                Some(_) => {
                    let mut annotations = alert.annotations.to_map();
                    let text = match scrape_errors.get(&key(labels)) {
                        Some(error) => format!("{note} The last scrape of its target failed: {error}"),
                        None => note.clone(),
                    };
                    annotations.insert(ANNOTATION.to_owned(), text);
                    Annotations::from(&annotations)
                }
            };
            alerts.push(EmergencyAlert {
                expression: expression.clone(),
                labels: labels.clone(),
                annotations,
                active_at: alert.active_at,
                hold_ms: rule.hold_ms,
                fired_at: alert.fired_at,
                is_superseded: false,
            });
        }
    }

    alerts
}

#[derive(Debug)]
struct LeadsAll;

impl Leadership for LeadsAll {
    fn is_leader(&self, _: &str, _: &str) -> bool {
        true
    }

    fn changes(&self) -> watch::Receiver<u64> {
        watch::channel(0).1
    }

    fn recovered_at(&self) -> Option<Duration> {
        None
    }
}

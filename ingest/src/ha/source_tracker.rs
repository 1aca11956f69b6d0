//! Collects what the sources have stored through this node, reports it to the log, and caches the responses.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_append::AppendError;
use pharos_model::{Clock, TenantId, TimeRange, TimestampMs};

use super::elections::{Record, SourceCommand};
use super::settings::SourceSettings;
use super::sources::{Arrival, Period, PushedName, SourceReport, Sources, add_period};
use super::tracker::{COMMIT_TIMEOUT, ElectionLog, NAME_BYTES_MAX, commit};

/// Maximum time for which a rule evaluation waits for the log, before it uses the cached state.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

/// The sources of all tenants, as one node knows them.
#[derive(Debug)]
pub struct SourceTracker {
    log: Arc<dyn ElectionLog>,
    clock: Arc<dyn Clock>,
    tenants: Mutex<BTreeMap<TenantId, Tracked>>,
}

#[derive(Debug, Default)]
struct Tracked {
    label: String,
    /// What has not been reported yet.
    arrivals: BTreeMap<String, Arrival>,
    pushed: BTreeMap<String, PushedName>,
    late_periods: Vec<Period>,
    has_overflowed: bool,
    was_turned_away: bool,
    /// The last response of the log.
    known: Option<Arc<Sources>>,
    /// The monotonic time until which that may stand in for the log, and the one before which the log is not read again.
    usable_until: Duration,
    next_read: Duration,
}

/// What a node knows about the cluster when it reports.
#[derive(Clone, Copy, Debug)]
pub struct ReportContext {
    pub out_of_order_window_ms: i64,
    /// Whether Pharos cannot store all samples.
    pub is_stalled: bool,
    /// Whether [`Feature::RepairEvidence`](pharos_model::Feature::RepairEvidence) is in effect.
    pub compares_sources: bool,
}

impl SourceTracker {
    pub fn new(log: Arc<dyn ElectionLog>, clock: Arc<dyn Clock>) -> Self {
        Self { log, clock, tenants: Mutex::default() }
    }

    /// Notes the periods in which each source has just stored samples.
    pub(crate) fn note<'a>(
        &self,
        tenant: &TenantId,
        settings: &SourceSettings,
        stored: impl IntoIterator<Item = (&'a str, TimeRange)>,
    ) {
        let now_ms = self.clock.now_ms();
        let passed_ms = now_ms - settings.times.settle_ms();
        self.with_tenant(tenant, settings, |tracked| {
            for (name, range) in stored.into_iter().filter(|(name, _)| (1..=NAME_BYTES_MAX).contains(&name.len())) {
                let oldest_late_ms = (range.start_ms < passed_ms).then_some(range.start_ms);
                if let Some(from_ms) = oldest_late_ms {
                    add_period(&mut tracked.late_periods, Period { from_ms, to_ms: range.end_ms.min(passed_ms) });
                }
                tracked.add(name, Arrival { newest_ms: range.end_ms.min(now_ms), oldest_late_ms }, settings);
            }
        });
    }

    /// Notes that samples with the names of recording rules have been stored.
    pub(crate) fn note_pushed<'a>(
        &self,
        tenant: &TenantId,
        settings: &SourceSettings,
        names: impl IntoIterator<Item = (&'a str, PushedName)>,
    ) {
        for (name, pushed) in names {
            self.with_tenant(tenant, settings, |tracked| {
                tracked.pushed.entry(name.to_owned()).or_default().merge(pushed)
            });
        }
    }

    /// Notes that this node had no capacity for a request, which may have been that of any source.
    pub fn note_overload(&self, tenant: &TenantId, settings: &SourceSettings) {
        self.with_tenant(tenant, settings, |tracked| tracked.was_turned_away = true);
    }

    /// Returns the tenants that have something to report, and forgets those that are not `tracked` any more.
    pub fn unreported(&self, is_tracked: impl Fn(&TenantId) -> bool) -> Vec<TenantId> {
        let mut tenants = self.tenants.lock();
        tenants.retain(|tenant, _| is_tracked(tenant));
        let has_news = |it: &Tracked| it.was_turned_away || !it.arrivals.is_empty() || !it.pushed.is_empty();
        let unreported = tenants.iter().filter(|(_, tracked)| has_news(tracked));
        unreported.map(|(tenant, _)| tenant.clone()).collect()
    }

    /// Commits what has been noted, which may be nothing but the time. After an error, the next report includes it.
    pub async fn report(
        &self,
        tenant: &TenantId,
        settings: &SourceSettings,
        context: ReportContext,
    ) -> Result<(), AppendError> {
        let mut report = self.with_tenant(tenant, settings, |tracked| SourceReport {
            label: settings.label.clone(),
            arrivals: take(&mut tracked.arrivals),
            now_ms: self.clock.now_ms(),
            late_after_ms: settings.times.late_after_ms,
            sources_max: settings.sources_max,
            out_of_order_window_ms: context.out_of_order_window_ms,
            is_stalled: take(&mut tracked.was_turned_away) || context.is_stalled,
            has_overflowed: take(&mut tracked.has_overflowed),
            pushed: take(&mut tracked.pushed),
            compares_sources: context.compares_sources,
            late_periods: take(&mut tracked.late_periods),
        });
        let late_periods = report.late_periods.clone();
        if !context.compares_sources {
            report.late_periods.clear();
        }
        let arrivals = report.arrivals.clone();
        let pushed = report.pushed.clone();

        let command = SourceCommand { report: Some(report), ..SourceCommand::default() };
        let committed = self.commit(tenant, settings, command, COMMIT_TIMEOUT).await;
        if committed.is_err() {
            self.with_tenant(tenant, settings, |tracked| {
                arrivals.iter().for_each(|(name, arrival)| tracked.add(name, *arrival, settings));
                late_periods.iter().for_each(|period| add_period(&mut tracked.late_periods, *period));
            });
            self.note_pushed(tenant, settings, pushed.iter().map(|(name, pushed)| (name.as_str(), *pushed)));
        }
        committed.map(drop)
    }

    /// Returns the state of the log.
    pub async fn read(&self, tenant: &TenantId, settings: &SourceSettings) -> Result<Arc<Sources>, AppendError> {
        self.commit(tenant, settings, SourceCommand::default(), COMMIT_TIMEOUT).await
    }

    /// Returns a state that is at most a reporting interval old, or a few intervals if the log does not respond.
    pub async fn recent(&self, tenant: &TenantId, settings: &SourceSettings) -> Option<Arc<Sources>> {
        let now = self.clock.monotonic();
        let is_due = self.with_tenant(tenant, settings, |tracked| now >= tracked.next_read);
        if is_due && self.commit(tenant, settings, SourceCommand::default(), REFRESH_TIMEOUT).await.is_err() {
            // One evaluation has waited in vain, so the next ones do not.
            let retry_at = self.clock.monotonic() + settings.times.report_interval();
            self.with_tenant(tenant, settings, |tracked| tracked.next_read = retry_at);
        }
        self.with_tenant(tenant, settings, |tracked| tracked.known.clone().filter(|_| now < tracked.usable_until))
    }

    /// Removes a source until it sends again.
    pub async fn forget(&self, tenant: &TenantId, settings: &SourceSettings, name: &str) -> Result<(), AppendError> {
        let command = SourceCommand { forgotten: Some(name.to_owned()), ..SourceCommand::default() };
        self.commit(tenant, settings, command, COMMIT_TIMEOUT).await.map(drop)
    }

    /// Ends the repair that began at this time, so that the next one can begin.
    pub async fn end_repair(
        &self,
        tenant: &TenantId,
        settings: &SourceSettings,
        began_ms: TimestampMs,
    ) -> Result<(), AppendError> {
        let command = SourceCommand { repaired: Some(began_ms), ..SourceCommand::default() };
        self.commit(tenant, settings, command, COMMIT_TIMEOUT).await.map(drop)
    }

    async fn commit(
        &self,
        tenant: &TenantId,
        settings: &SourceSettings,
        command: SourceCommand,
        timeout: Duration,
    ) -> Result<Arc<Sources>, AppendError> {
        let record = Record { tenant: tenant.to_string(), claim: None, sources: Some(command) };
        let response = commit(&*self.log, tenant, &record, timeout).await?;
        let sources = Arc::new(response.sources.filter(|it| it.label == settings.label).unwrap_or_default());

        let now = self.clock.monotonic();
        self.with_tenant(tenant, settings, |tracked| {
            tracked.known = Some(Arc::clone(&sources));
            tracked.usable_until = now + Duration::from_millis(settings.times.pause_max_ms().unsigned_abs());
            tracked.next_read = now + settings.times.report_interval();
        });
        Ok(sources)
    }

    fn with_tenant<T>(
        &self,
        tenant: &TenantId,
        settings: &SourceSettings,
        use_it: impl FnOnce(&mut Tracked) -> T,
    ) -> T {
        let mut tenants = self.tenants.lock();
        let tracked = tenants.entry(tenant.clone()).or_default();
        if tracked.label != settings.label {
            *tracked = Tracked { label: settings.label.clone(), ..Tracked::default() };
        }
        use_it(tracked)
    }
}

impl Tracked {
    /// A source that the log knows always has room, or a flood of other values would make it appear late.
    fn add(&mut self, name: &str, arrival: Arrival, settings: &SourceSettings) {
        let is_known = || self.known.as_ref().is_some_and(|known| known.by_name.contains_key(name));
        if let Some(noted) = self.arrivals.get_mut(name) {
            noted.merge(arrival);
        } else if (self.arrivals.len() as u64) < settings.sources_max || is_known() {
            self.arrivals.insert(name.to_owned(), arrival);
        } else {
            self.has_overflowed = true;
        }
    }
}

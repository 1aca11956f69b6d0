//! Which targets the emergency evaluation scrapes, and how current the series of each target are.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use pharos_ingest::scrape::{Ownership, ScrapeStatus, Starvation};
use pharos_model::labels::METRIC_NAME;
use pharos_model::{LabelSet, Layout, Matcher, PartitionId, TenantId, TimeRange, TimestampMs};
use pharos_rules::gap::times::{DETECTION_MS, HOLD_MAX_MS};
use pharos_rules::gap::{Gap, Starvations, Timeline};
use pharos_rules::store::Store;
use tokio::sync::watch;

use crate::context::Host;
use crate::head::TenantHead;
use crate::{catch_up, starved};

/// How far back the last scrapes are looked for, in case the surviving replica had fallen behind.
const REPLICA_LAG_MAX_MS: i64 = 3_600_000;
/// How far back a node looks for the start of an outage that began before it did.
const OUTAGE_AGE_MAX_MS: i64 = 24 * 3_600_000;

#[derive(Clone, Copy, Debug)]
pub(crate) struct OutageStart {
    pub noticed_at: TimestampMs,
    /// False if this node has started during the outage.
    pub is_exact: bool,
}

impl OutageStart {
    pub(crate) fn from_timeline(timeline: &Timeline, now: TimestampMs) -> Self {
        let noticed_at = timeline.last_outage().map_or(now, |outage| outage.range.start_ms);
        Self { noticed_at, is_exact: timeline.has_worked_before(noticed_at) }
    }

    /// Returns how far back the last stored samples are looked for.
    pub(crate) fn earliest(self) -> TimestampMs {
        self.noticed_at - if self.is_exact { REPLICA_LAG_MAX_MS } else { OUTAGE_AGE_MAX_MS }
    }
}

/// Assigns the targets of the affected partitions to this node, including those that are spread over them.
#[derive(Debug)]
pub(crate) struct AffectedTargets {
    host: Arc<dyn Host>,
    partitions: Mutex<BTreeSet<PartitionId>>,
    /// The [`key`] of each discovered target, for the tenants that have rules.
    discovered: Mutex<HashMap<TenantId, HashSet<LabelSet>>>,
    changes: watch::Sender<u64>,
    had_contact: AtomicBool,
}

/// The state of one tenant's targets at one moment.
#[derive(Debug)]
pub(crate) struct Survey {
    /// The stored samples are complete up to this time.
    pub complete_until: TimestampMs,
    /// Whether all partitions have had a quorum for a moment, in which they may have stored some samples.
    pub had_contact: bool,
    targets: HashMap<LabelSet, TargetState>,
    layout: Layout,
    affected: BTreeSet<PartitionId>,
}

/// The state of the targets that have one job and instance.
#[derive(Debug, Default)]
pub(crate) struct TargetState {
    pub scraper: Scraper,
    /// The time of the last stored scrape of each.
    pub last_stored: Vec<TimestampMs>,
    /// Those of these times that are still current, because this node has yet to make the next scrape and is not late.
    pub current: Vec<TimestampMs>,
    /// Whether this node lacks the memory or the CPU for one of them, so that its scrapes do not show which series have ended.
    pub is_starved: bool,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Scraper {
    /// No node is known to have scraped the target during the outage.
    #[default]
    Nobody,
    Leader,
    /// This node is about to scrape the target.
    Awaited,
    ThisNode {
        since: TimestampMs,
        interval_ms: i64,
    },
}

/// Returns the labels that a series shares with its target, even if `honor_labels` has changed others.
pub(crate) fn key(labels: &LabelSet) -> LabelSet {
    labels.filter(|name| matches!(name, "job" | "instance"))
}

pub(crate) fn up_selector() -> Vec<Matcher> {
    vec![Matcher::equal(METRIC_NAME, "up")]
}

impl Ownership for AffectedTargets {
    fn owns(&self, tenant: &TenantId, labels: &LabelSet) -> bool {
        let has_rules = self.discovered.lock().get_mut(tenant).map(|targets| targets.insert(key(labels))).is_some();
        let layout = self.host.layout(tenant);
        let selector = ["job", "instance"].map(|name| Matcher::equal(name, labels.get_or_empty(name)));
        let is_spread = layout.of_matchers(tenant, &selector).is_none();
        let scraped_by = layout.of_scrape_target(tenant, labels);
        let is_concerned =
            |partition: &PartitionId| *partition == scraped_by || is_spread && layout.contains(*partition);
        has_rules && self.partitions.lock().iter().any(is_concerned)
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    fn make_up_delay(&self, overdue: Duration) -> Option<Duration> {
        catch_up::scrape_delay(overdue)
    }
}

impl AffectedTargets {
    pub(crate) fn new(host: Arc<dyn Host>, tenants: impl Iterator<Item = TenantId>) -> Self {
        let discovered = Mutex::new(tenants.map(|tenant| (tenant, HashSet::new())).collect());
        Self {
            host,
            partitions: Mutex::default(),
            discovered,
            changes: watch::Sender::new(0),
            had_contact: AtomicBool::new(false),
        }
    }

    /// Keeps the targets through a moment of contact, in which no partition is affected.
    pub(crate) fn set_partitions(&self, partitions: &BTreeSet<PartitionId>) {
        if partitions.is_empty() {
            self.had_contact.store(true, Ordering::Relaxed);
        } else if std::mem::replace(&mut *self.partitions.lock(), partitions.clone()) != *partitions {
            self.changes.send_modify(|count| *count += 1);
        }
    }
}

/// Takes the surveys of one tenant.
#[derive(Debug)]
pub(crate) struct Surveyor {
    pub targets: Arc<AffectedTargets>,
    pub scrapes: ScrapeStatus,
    pub outage: OutageStart,
    /// When this node began to scrape.
    pub started_at: TimestampMs,
    pub lookback_ms: i64,
    pub starvations: Mutex<Starvations>,
}

impl Surveyor {
    pub(crate) async fn survey(
        &self,
        head: &TenantHead,
        replicas: &dyn Store,
        previous: Option<&Survey>,
        now: TimestampMs,
    ) -> Result<Survey, String> {
        let tenant = &head.tenant;
        let OutageStart { noticed_at, is_exact } = self.outage;
        let earliest = self.outage.earliest();
        let from = previous.map_or(earliest, |previous| previous.complete_until - self.lookback_ms);
        let stored = replicas.newest(up_selector(), TimeRange::new(from, now)).await?;

        let discovered = self.targets.discovered.lock().get(tenant).cloned().unwrap_or_default();
        let mut targets: HashMap<_, _> = discovered.into_iter().map(|key| (key, TargetState::default())).collect();
        let awaited = self.add_own_scrapes(head, &mut targets, now)?;
        // A starved scrape is noted before it is stored, so this finds all that the head had.
        for starved in self.starved(tenant, now) {
            targets.entry(starved).or_default().is_starved = true;
        }

        let layout = self.targets.host.layout(tenant);
        let affected = self.targets.partitions.lock().clone();
        let pools = self.scrapes.pools();
        let mut last_scrapes = BTreeMap::new();
        for up in stored {
            let partition = layout.of_scrape_target(tenant, &up.labels);
            let Some(target) = targets.get_mut(&key(&up.labels)) else { continue };
            target.last_stored.push(up.ts);
            let is_current = awaited.get(&up.labels).is_some_and(|since| up.ts >= *since);
            target.current.extend(is_current.then_some(up.ts));
            let pool = pools.get(up.labels.get_or_empty("job"));
            let is_overdue = pool.is_none_or(|pool| now > up.ts + pool.config.scrape_interval.0);
            if affected.contains(&partition) {
                last_scrapes.entry(partition).and_modify(|ts| *ts = up.ts.max(*ts)).or_insert(up.ts);
            } else if matches!(target.scraper, Scraper::Nobody) && (up.ts > noticed_at || !is_overdue) {
                target.scraper = Scraper::Leader;
            }
        }

        let stopped_at = last_scrapes.into_values().min().unwrap_or(if is_exact { noticed_at } else { earliest });
        let complete_until = previous.map_or(stopped_at.min(noticed_at - DETECTION_MS), |it| it.complete_until);
        let had_contact = self.targets.had_contact.load(Ordering::Relaxed);
        Ok(Survey { complete_until, had_contact, targets, layout, affected })
    }

    /// Returns the [`key`] of each target that this node has lately begun to lack the memory or the CPU for.
    pub(crate) fn starved(&self, tenant: &TenantId, now: TimestampMs) -> HashSet<LabelSet> {
        let pools = self.scrapes.pools();
        let active = pools.values().flat_map(|pool| &pool.active).filter(|status| status.target.tenant == *tenant);
        let is_held =
            |starvation: Starvation| starvation.until_ms.is_none() && now - starvation.since_ms <= HOLD_MAX_MS;
        let starved = active.filter(|status| status.last_starvation().is_some_and(is_held));
        starved.map(|status| key(&status.target.labels)).collect()
    }

    /// Returns the gaps that such a lack has caused in this emergency. A range still reads them after they have ended.
    pub(crate) fn starvation_gaps(&self, tenant: &TenantId, now: TimestampMs) -> Vec<Gap> {
        let mut targets = starved::recent(&self.scrapes, now);
        targets.retain(|target| target.tenant == tenant.as_str());

        let mut starvations = self.starvations.lock();
        starvations.record(&targets, now);
        starvations.gaps(now).collect()
    }

    /// Returns the `up` series of the targets that this node has not scraped yet, and since when a stored scrape is current.
    fn add_own_scrapes(
        &self,
        head: &TenantHead,
        targets: &mut HashMap<LabelSet, TargetState>,
        now: TimestampMs,
    ) -> Result<HashMap<LabelSet, TimestampMs>, String> {
        let mut awaited = HashMap::new();
        let first_scrapes = head.first_times(&up_selector())?;
        let pools = self.scrapes.pools();
        let active = pools.values().flat_map(|pool| &pool.active).map(|status| &status.target);

        for target in active.filter(|target| target.tenant == head.tenant) {
            let scraper = &mut targets.entry(key(&target.labels)).or_default().scraper;
            let own_interval_ms = target.interval.as_millis() as i64;
            let up = target.labels.with(METRIC_NAME, "up");
            let first_scrape = first_scrapes.get(&up);
            if first_scrape.is_none() {
                let due_from = self.started_at.max(now - target.timeout.as_millis() as i64);
                awaited.insert(up, due_from - own_interval_ms);
            }

            *scraper = match (*scraper, first_scrape) {
                (Scraper::Awaited, _) | (_, None) => Scraper::Awaited,
                (Scraper::ThisNode { since, interval_ms }, Some(first)) => {
                    Scraper::ThisNode { since: since.max(*first), interval_ms: interval_ms.min(own_interval_ms) }
                }
                (_, Some(first)) => Scraper::ThisNode { since: *first, interval_ms: own_interval_ms },
            };
        }

        Ok(awaited)
    }
}

impl Survey {
    pub(crate) fn target_of(&self, series: &LabelSet) -> Option<&TargetState> {
        self.targets.get(&key(series))
    }

    pub(crate) fn has_quorum(&self, tenant: &TenantId, series: &LabelSet) -> bool {
        !self.affected.contains(&self.layout.of_series(tenant, series))
    }
}

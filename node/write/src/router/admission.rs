//! Appends a batch that may create series, under the plan of the memory guard and the tenant's series limits.
//!
//! Both policies apply only to new series, and share one lookup of which series exist.
//!
//! Series that are refused are never proposed, so they cost neither WAL nor replication. The others are proposed with a
//! ceiling. Reaching a ceiling only means that memory must be measured again, so the samples that it holds back
//! are proposed again under the next plan. So are the series that the plan holds until ended series are released, and
//! those of a large batch that are not expected to fit under the ceiling.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use pharos_append::{AppendError, AppendOutcome, RejectReason, SampleBatch, SamplePosition};
use pharos_model::labels::USAGE_METRIC;
use pharos_model::sample::is_stale;
use tokio::time::{Instant, sleep, timeout_at};

use super::candidates::{Candidate, group_lookups, pending_series, without_existing};
use super::global_limits::OpenGrant;
use super::pacing::Pacer;
use super::route::Route;
use super::routing::TenantRouting;
use super::split::Selection;
use super::{RETRY_AFTER, WriteRouter, scan_batch};
use crate::guard::{MemoryGuard, Plan, Scope};
use crate::reserve::is_of_alerting;
use crate::series_limit::Verdict;

/// Maximum time for which a batch waits for higher ceilings or for headroom. The sender is then asked to retry. For a
/// scrape or a rule, it counts from the last progress, and the series that still wait are then refused.
const DELAY_MAX: Duration = Duration::from_secs(10);
/// The pause of a batch while other writes hold all of this node's share of the headroom.
const HEADROOM_PAUSE: Duration = Duration::from_millis(25);
/// The pause of a batch that waits for a release. Each round costs a measurement.
const RELEASE_PAUSE: Duration = Duration::from_millis(250);
/// Maximum time for which a scrape or a rule waits for a release. Nobody would retry it, and its next run must not be
/// late, so its new series are then refused.
const OWN_WRITE_HOLD_MAX: Duration = Duration::from_secs(2);

/// One attempt to admit the pending samples of a batch.
#[derive(Debug)]
struct Round {
    plan: Arc<Plan>,
    is_repeat: bool,
    may_hold: bool,
    /// Whether the previous round held all pending series, which it does only with those that it knows to be new.
    were_all_held: bool,
}

/// The series that one round does not propose.
#[derive(Debug, Default)]
struct Admission {
    /// The new series that the plan refuses.
    refused: Vec<Candidate>,
    /// The positions of the samples that wait for a release of ended series.
    held: Vec<usize>,
    /// The positions of the samples that need another count of the tenant's series.
    waiting: Vec<usize>,
    /// It must be kept until the admitted samples have been proposed.
    grant: Option<OpenGrant>,
}

impl WriteRouter {
    pub(super) async fn append_guarded(
        &self,
        guard: &MemoryGuard,
        batch: &Arc<SampleBatch>,
        route: &Route,
        outcome: &mut AppendOutcome,
    ) -> Result<(), AppendError> {
        let pacer = Pacer::for_batch(guard, batch, &route.routing).await?;
        let began = Instant::now();
        let mut deadline = began + DELAY_MAX;
        let mut pending = vec![true; batch.fresh.len()];
        let mut is_repeat = false;
        let mut were_all_held = false;
        if batch.creates_series_only {
            pacer.exclude_histograms(batch, &mut pending);
        }
        loop {
            let plan = guard.plan();
            let may_hold = batch.is_retried || began.elapsed() < OWN_WRITE_HOLD_MAX;
            let round = Round { plan: Arc::clone(&plan), is_repeat, may_hold, were_all_held };
            let Admission { refused, held, waiting, grant } =
                self.admit(guard, batch, &route.routing, &mut pending, round, outcome).await?;
            let postponed = pacer.postpone(&plan, &mut pending);
            let proposed = pending.iter().filter(|is_pending| **is_pending).count();
            let select = |fresh: Vec<bool>, is_repeat: bool, uses_reserve: bool| {
                let ceilings = (0..usize::from(self.cluster.partitions())).map(|at| plan.ceiling(at)).collect();
                Selection { fresh: Some(fresh), is_repeat, ceilings, uses_reserve, ..Selection::default() }
            };
            let from = outcome.rejected.len();
            let mut delayed = self.propose(batch, route, select(pending, is_repeat, false), outcome).await?;
            if let Some(of_alerting) = self.handle_partition_limit(guard, batch, outcome, from) {
                delayed.extend(Box::pin(self.propose(batch, route, select(of_alerting, true, true), outcome)).await?);
            }
            drop(grant);
            if !batch.is_retried && delayed.len() < proposed {
                deadline = Instant::now() + DELAY_MAX;
            }
            delayed.extend(postponed);
            record_refused(guard, &plan, batch, &refused, outcome);

            let is_held = !held.is_empty();
            if is_held && batch.known.iter().any(|known| !is_stale(known.value)) {
                guard.note_held_live_series();
            }
            were_all_held = delayed.is_empty() && waiting.is_empty();
            delayed.extend(held);
            if delayed.is_empty() && waiting.is_empty() {
                return Ok(());
            }

            let next_round = async {
                if is_held {
                    sleep(RELEASE_PAUSE).await;
                }
                if !delayed.is_empty() {
                    guard.next_plan(delayed.len()).await;
                } else if proposed == 0 {
                    sleep(HEADROOM_PAUSE).await;
                }
            };
            if Instant::now() >= deadline || timeout_at(deadline, next_round).await.is_err() {
                if batch.is_retried {
                    return Err(AppendError::Overloaded { limit: "creation of new series", retry_after: RETRY_AFTER });
                }
                // An error would lose the handles of the series that were created, and so their staleness markers.
                self.refuse_overdue(guard, &delayed, &waiting, outcome);
                return Ok(());
            }

            (pending, is_repeat) = (vec![false; batch.fresh.len()], true);
            delayed.into_iter().chain(waiting).for_each(|at| pending[at] = true);
        }
    }

    /// Handles the rejections, from index `from` on, by the limit of a partition. That limit is applied with the Raft log
    /// and knows no metrics, so the rejections of the series of alerting are withdrawn. Returns whether each fresh sample
    /// is among those, which are to be proposed again with the reserve, or `None` if none is.
    fn handle_partition_limit(
        &self,
        guard: &MemoryGuard,
        batch: &SampleBatch,
        outcome: &mut AppendOutcome,
        from: usize,
    ) -> Option<Vec<bool>> {
        let limited = |rejection: &(SamplePosition, RejectReason)| match *rejection {
            (SamplePosition::Fresh(at), RejectReason::SeriesLimit) => Some((at, batch.fresh[at].labels.metric_name()?)),
            _ => None,
        };
        if outcome.rejected[from..].iter().filter_map(limited).all(|(_, metric)| metric == USAGE_METRIC) {
            return None;
        }
        guard.growth.lock().note_refused_by_partition(&batch.tenant, self.clock.now_ms());

        let mut taken: Option<Vec<bool>> = None;
        for rejection in outcome.rejected.split_off(from) {
            match limited(&rejection).filter(|(_, metric)| is_of_alerting(metric)) {
                Some((at, _)) => taken.get_or_insert_with(|| vec![false; batch.fresh.len()])[at] = true,
                None => outcome.rejected.push(rejection),
            }
        }
        taken
    }

    /// Refuses the samples that have waited too long for memory, and those that have waited for a series limit.
    fn refuse_overdue(&self, guard: &MemoryGuard, delayed: &[usize], waiting: &[usize], outcome: &mut AppendOutcome) {
        guard.count_refused(Scope::All, delayed.len());
        self.stores.metrics().count_over_series_limit(waiting.len());
        for (positions, reason) in [(delayed, RejectReason::MemoryLimit), (waiting, RejectReason::SeriesLimit)] {
            outcome.rejected.extend(positions.iter().map(|at| (SamplePosition::Fresh(*at), reason)));
        }
        if !delayed.is_empty() {
            let reason = || format!("new series are refused, because the heads had no room for them for {DELAY_MAX:?}");
            outcome.memory_refusal.get_or_insert_with(reason);
        }
    }

    /// Leaves only the admitted samples in `pending`, and adds those that exceed a series limit to `outcome`.
    async fn admit(
        &self,
        guard: &MemoryGuard,
        batch: &Arc<SampleBatch>,
        routing: &Arc<TenantRouting>,
        pending: &mut [bool],
        Round { plan, is_repeat, may_hold, were_all_held }: Round,
        outcome: &mut AppendOutcome,
    ) -> Result<Admission, AppendError> {
        let limits = self.global_limits(&batch.tenant, routing);
        let is_restricted = plan.restricts(&batch.tenant);
        if limits.is_none() && !is_restricted {
            return Ok(Admission::default());
        }
        let mut series = pending_series(batch, pending);
        // The count precedes the lookup, so a series that was counted is never mistaken for a new one.
        let usage = match limits {
            Some(limits) => Some(self.usage(guard, batch, routing, &series, limits).await),
            None => None,
        };
        // If all series fit with room to spare, the limits need not know which are new.
        let is_near_limit = usage
            .as_ref()
            .is_some_and(|usage| usage.is_near_limit(series.len()) || !self.all_fit(batch, &series, usage));
        if is_restricted || is_near_limit {
            let lookups = scan_batch(batch, routing, move |batch, routing| {
                group_lookups(batch, routing, &plan, series, is_near_limit)
            });
            let lookups = lookups.await?;
            // Another sender may have created a series meanwhile. That matters only once its wait ends.
            let keeps_waiting = were_all_held && may_hold && lookups.values().flatten().all(|series| series.is_held);
            series = if keeps_waiting {
                lookups.into_values().flatten().collect()
            } else {
                without_existing(guard, batch, lookups).await?
            };
        }

        series.iter_mut().filter(|series| series.is_held && !may_hold).for_each(|it| it.refusal = Some(Scope::All));
        // The plan comes first, so that the series which it refuses take none of the tenant's headroom.
        let refused: Vec<_> = series.extract_if(.., |series| series.refusal.is_some()).collect();
        refused.iter().for_each(|series| pending[series.samples.clone()].fill(false));
        let held: Vec<_> = series.extract_if(.., |series| series.is_held).flat_map(|series| series.samples).collect();
        held.iter().for_each(|at| pending[*at] = false);
        let Some(mut usage) = usage else { return Ok(Admission { refused, held, ..Admission::default() }) };
        usage.offenders = Box::pin(self.find_offenders(guard, batch, routing, &series, &usage, is_repeat)).await;

        // The count does not show the series that this batch ends.
        let may_make_room = is_near_limit && !is_repeat && has_markers(batch);
        let (verdicts, grant) = self.grant(batch, &series, &usage);
        let mut waiting = Vec::new();
        let mut noted = BTreeSet::new();
        for (series, verdict) in series.into_iter().zip(verdicts).filter(|(_, verdict)| *verdict != Verdict::Admit) {
            pending[series.samples.clone()].fill(false);
            if verdict == Verdict::Wait || may_make_room {
                waiting.extend(series.samples);
            } else {
                self.stores.metrics().count_over_series_limit(series.samples.len());
                outcome.limit_refusal.get_or_insert_with(|| usage.explain(&batch.tenant, series.labels(batch)));
                reject(outcome, &series, RejectReason::SeriesLimit);
                if noted.insert(series.metric(batch)) {
                    guard.growth.lock().note_refused(&batch.tenant, &usage, series.labels(batch), self.clock.now_ms());
                }
            }
        }
        Ok(Admission { refused, held, waiting, grant })
    }
}

fn has_markers(batch: &SampleBatch) -> bool {
    batch.known.iter().map(|known| known.value).chain(batch.fresh.iter().map(|fresh| fresh.sample.value)).any(is_stale)
}

fn reject(outcome: &mut AppendOutcome, series: &Candidate, reason: RejectReason) {
    outcome.rejected.extend(series.samples.clone().map(|at| (SamplePosition::Fresh(at), reason)));
}

fn record_refused(
    guard: &MemoryGuard,
    plan: &Plan,
    batch: &SampleBatch,
    refused: &[Candidate],
    outcome: &mut AppendOutcome,
) {
    let refused = refused.iter().filter_map(|series| Some((series, series.refusal?)));
    for (series, scope) in refused.clone() {
        guard.count_refused(scope, series.samples.len());
        reject(outcome, series, RejectReason::MemoryLimit);
    }
    if let Some((series, scope)) = refused.max_by_key(|(_, scope)| *scope) {
        let metric = batch.fresh[series.samples.start].labels.metric_name();
        outcome.memory_refusal = Some(plan.explain(scope, &batch.tenant, metric));
    }
}

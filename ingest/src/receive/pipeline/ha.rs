//! The additional step of the pipeline for tenants with HA pairs.

use std::sync::Arc;

use futures::future::join_all;
use pharos_append::RejectReason;
use pharos_model::{TenantId, TimeRange, TimestampMs};

use super::{Receiver, RequestPermit, Target, Writing};
use crate::ha::Verdict;
use crate::receive::deduplicate::{HaPart, Pass};
use crate::receive::response::Total;
use crate::receive::{Decode, Decoded, HaRules, RequestMemory, Scratch, WriteError, WriteSummary};

/// A standby keeps no delta that is older, because the elected server may never send its series. It exceeds the longest
/// pause of a quiet pair.
const AWAITED_DELTA_AGE_MAX_MS: i64 = 15 * 60_000;

impl Receiver {
    /// Stores the next part of a request without the duplicates of HA pairs. The samples that continue the series of
    /// another server have to come first. The elections are those of the request's tenant, even if it is split.
    pub(super) async fn store_ha_part<D: Decode + Send + 'static>(
        self: &Arc<Self>,
        writing: &mut Writing<'_>,
        rules: &Arc<HaRules>,
        request: D,
    ) -> Result<D, WriteError> {
        let permit = writing.permit;
        let tenant = &permit.destination.tenant;
        let (request, mut part) = self
            .next_ha_part(tenant, rules, request, writing.memory.clone(), writing.ts_max, &mut writing.total)
            .await?;
        note_standbys(permit, rules, &part, self.clock.now_ms());

        if part.has_standby_deltas() {
            part = self.store_pass(writing, part, Pass::StandbyDeltas).await?;
            if std::mem::take(&mut writing.total.has_waiting_deltas) {
                writing.total.retry.get_or_insert(WriteError::AwaitsDelta);
                report_waiting_deltas(tenant, rules, &mut part).await;
            }
        }
        if part.has_continuations() {
            part = self.store_pass(writing, part, Pass::Continuations).await?;
        }

        let dropped = self.store_pass(writing, part, Pass::Rest).await?.dropped;
        self.metrics.deduplicated.inc_by((dropped.floats + dropped.histograms) as u64);
        writing.total.add_deduplicated(dropped);
        Ok(request)
    }

    async fn store_pass(
        self: &Arc<Self>,
        writing: &mut Writing<'_>,
        mut part: HaPart,
        pass: Pass,
    ) -> Result<HaPart, WriteError> {
        part.pass = pass;
        self.store_part(writing, part, pass).await
    }

    /// Asks the store about the deltas of standbys, and fails if the copy of one has yet to be counted.
    pub(super) async fn check_standby_deltas(
        self: &Arc<Self>,
        target: Target<'_>,
        decoded: Decoded,
        scratch: Scratch,
    ) -> Result<WriteSummary, WriteError> {
        let oldest_ms = self.clock.now_ms() - AWAITED_DELTA_AGE_MAX_MS;
        let may_wait = decoded.batch.timestamps().any(|ts| ts >= oldest_ms);
        let (summary, rejections) = self.append(target, decoded, scratch).await?;
        let awaited = rejections.count(RejectReason::AwaitedDelta.reason());
        if may_wait && awaited > 0 {
            return Err(WriteError::AwaitsDelta);
        }

        self.metrics.expired_deltas.inc_by(awaited as u64);
        self.metrics.deduplicated.inc_by(summary.duplicates as u64);
        self.only_rejections(target.destination, rejections)
    }

    /// Takes the next part of a request, and decides about its senders. If one has to retry, the others are still stored.
    async fn next_ha_part<D: Decode + Send + 'static>(
        self: &Arc<Self>,
        tenant: &TenantId,
        rules: &Arc<HaRules>,
        mut request: D,
        memory: RequestMemory,
        ts_max: TimestampMs,
        total: &mut Total,
    ) -> Result<(D, HaPart), WriteError> {
        let receiver = Arc::clone(self);
        let shared = Arc::clone(rules);
        let is_long = request.is_long();
        let read = move || {
            let options = receiver.decoder.options(&memory);
            let now_ms = receiver.clock.now_ms();
            let part = HaPart::read(&mut request, options, &shared.settings, now_ms, ts_max);
            part.map(|part| (request, part))
        };
        let (request, mut part) = if is_long { self.decode_off_thread(read).await?? } else { read()? };

        let mut verdicts = Vec::new();
        for sender in &part.survey.senders {
            verdicts.push(rules.tracker.decide(
                tenant,
                &rules.settings,
                &sender.cluster,
                &sender.replica,
                &sender.sent,
            ));
        }
        let verdicts = join_all(verdicts).await;

        for (sender, verdict) in part.survey.senders.iter().zip(verdicts) {
            let verdict = verdict.unwrap_or_else(|error| {
                total.retry.get_or_insert(error.into());
                Verdict::Undecided
            });
            if matches!(verdict, Verdict::Undecided) {
                total.retry.get_or_insert_with(|| WriteError::AwaitsElection { cluster: sender.cluster.clone() });
            }
            part.verdicts.push(verdict);
        }

        Ok((request, part))
    }
}

/// Counts the current samples of standbys as progress of their source, so that a failover does not make it late.
fn note_standbys(permit: &RequestPermit, rules: &HaRules, part: &HaPart, now_ms: TimestampMs) {
    let sources = permit.destination.rules.sources.as_ref();
    let Some(sources) = sources.filter(|it| it.settings.label == rules.settings.cluster_label) else { return };

    let senders = part.survey.senders.iter().zip(&part.verdicts);
    let standbys = senders.filter(|(_, verdict)| matches!(verdict, Verdict::Standby));
    let reached = standbys.map(|(sender, _)| (sender.cluster.as_str(), sender.sent.reached_ms()));
    let current = reached.filter(|(_, ts)| *ts >= now_ms - sources.settings.times.slack_ms());
    sources.note(current.map(|(cluster, ts)| (cluster, TimeRange::new(ts, ts))));
}

/// Tells the elections that the standbys have to keep deltas. In a quiet pair, nothing else may show a failure.
async fn report_waiting_deltas(tenant: &TenantId, rules: &HaRules, part: &mut HaPart) {
    let mut claims = Vec::new();
    for (sender, verdict) in part.survey.senders.iter_mut().zip(&part.verdicts) {
        if matches!(verdict, Verdict::Standby) {
            sender.sent.has_waiting_deltas = true;
            claims.push(rules.tracker.decide(tenant, &rules.settings, &sender.cluster, &sender.replica, &sender.sent));
        }
    }
    // The sender retries in any case, and gets the new verdict then.
    join_all(claims).await;
}

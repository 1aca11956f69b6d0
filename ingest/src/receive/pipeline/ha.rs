//! The additional step of the pipeline for tenants with HA pairs.

use std::sync::Arc;

use futures::future::join_all;
use pharos_append::RejectReason;
use pharos_model::{TenantId, TimeRange, TimestampMs};

use super::{Receiver, RequestPermit};
use crate::ha::Verdict;
use crate::receive::deduplicate::{HaPart, Pass};
use crate::receive::response::Total;
use crate::receive::{Decode, Decoded, HaRules, RequestMemory, Scratch, WriteError, WriteSummary};

/// A standby keeps no delta that is older, because the elected server may never send its series. It exceeds the longest
/// pause of a quiet pair.
const AWAITED_DELTA_AGE_MAX_MS: i64 = 15 * 60_000;

impl Receiver {
    /// Decodes the next part of a request without the duplicates of HA pairs, which are counted in `total`. The
    /// samples that continue the series of another server are stored right away, because they have to come first.
    pub(super) async fn decode_ha<D: Decode + Send + 'static>(
        self: &Arc<Self>,
        permit: &RequestPermit,
        rules: &Arc<HaRules>,
        request: D,
        memory: RequestMemory,
        ts_max: TimestampMs,
        total: &mut Total,
    ) -> Result<(D, Result<Decoded, WriteError>, Scratch), WriteError> {
        let (request, mut part) =
            self.next_ha_part(&permit.tenant, rules, request, memory.clone(), ts_max, total).await?;
        note_standbys(permit, rules, &part, self.clock.now_ms());

        if part.has_standby_deltas() {
            part.pass = Pass::StandbyDeltas;
            let (decoded, scratch);
            (part, decoded, scratch) = self.decode(permit, part, memory.clone(), ts_max).await?;
            let decoded = decoded?;
            if self.has_waiting_deltas(permit, decoded, scratch, total).await? {
                total.retry.get_or_insert(WriteError::AwaitsDelta);
                report_waiting_deltas(&permit.tenant, rules, &mut part).await;
            }
        }

        if part.has_continuations() {
            part.pass = Pass::Continuations;
            let (decoded, scratch);
            (part, decoded, scratch) = self.decode(permit, part, memory.clone(), ts_max).await?;
            let mut decoded = decoded?;
            decoded.batch.in_order_only = true;
            permit.submitted.add(decoded.samples - decoded.rejections.samples);
            total.add(self.store(permit, decoded, scratch).await)?;
        }

        part.pass = Pass::Rest;
        let (part, decoded, scratch) = self.decode(permit, part, memory, ts_max).await?;
        self.metrics.deduplicated.inc_by((part.dropped.floats + part.dropped.histograms) as u64);
        total.add_deduplicated(part.dropped);
        Ok((request, decoded, scratch))
    }

    /// Asks the store about the deltas of standbys, and returns whether the copy of one has yet to be counted.
    async fn has_waiting_deltas(
        self: &Arc<Self>,
        permit: &RequestPermit,
        decoded: Decoded,
        scratch: Scratch,
        total: &mut Total,
    ) -> Result<bool, WriteError> {
        let oldest_ms = self.clock.now_ms() - AWAITED_DELTA_AGE_MAX_MS;
        let may_wait = decoded.batch.timestamps().any(|ts| ts >= oldest_ms);
        let (summary, rejections) = self.append(permit, decoded, scratch).await?;
        let awaited = rejections.count(RejectReason::AwaitedDelta.reason());
        if may_wait && awaited > 0 {
            return Ok(true);
        }

        self.metrics.expired_deltas.inc_by(awaited as u64);
        self.metrics.deduplicated.inc_by(summary.duplicates as u64);
        let samples = rejections.samples;
        let histograms = rejections.histograms;
        let summary = WriteSummary { samples, histograms, ..WriteSummary::default() };
        total.add(self.write_result(permit, summary, rejections))?;
        Ok(false)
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
    let sources = permit.rules.sources.as_ref();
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

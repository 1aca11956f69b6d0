//! The additional step of the pipeline for tenants with HA pairs.

use std::sync::Arc;

use futures::future::join_all;
use pharos_model::{TenantId, TimestampMs};

use super::{Receiver, RequestPermit};
use crate::ha::Verdict;
use crate::receive::deduplicate::HaPart;
use crate::receive::response::Total;
use crate::receive::{Decode, Decoded, HaRules, RequestMemory, Scratch, WriteError};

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
        if part.has_continuations() {
            part.yields_continuations = true;
            let (decoded, scratch);
            (part, decoded, scratch) = self.decode(permit, part, memory.clone(), ts_max).await?;
            let mut decoded = decoded?;
            decoded.batch.in_order_only = true;
            permit.submitted.add(decoded.samples - decoded.rejections.samples);
            total.add(self.store(&permit.tenant, decoded, scratch).await)?;
            part.yields_continuations = false;
        }
        let (part, decoded, scratch) = self.decode(permit, part, memory, ts_max).await?;
        self.metrics.deduplicated.inc_by((part.dropped.floats + part.dropped.histograms) as u64);
        total.add_deduplicated(part.dropped);
        Ok((request, decoded, scratch))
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
        let (receiver, shared, is_long) = (Arc::clone(self), Arc::clone(rules), request.is_long());
        let read = move || {
            let (options, now_ms) = (receiver.decoder.options(&memory), receiver.clock.now_ms());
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

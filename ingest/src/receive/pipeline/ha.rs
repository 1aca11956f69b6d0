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
    /// Decodes the next part of a request without the duplicates of HA pairs, which are counted in `total`.
    pub(super) async fn decode_ha<D: Decode + Send + 'static>(
        self: &Arc<Self>,
        permit: &RequestPermit,
        rules: &Arc<HaRules>,
        request: D,
        memory: RequestMemory,
        ts_max: TimestampMs,
        total: &mut Total,
    ) -> Result<(D, Result<Decoded, WriteError>, Scratch), WriteError> {
        let (request, part) = self.next_ha_part(&permit.tenant, rules, request, memory.clone(), ts_max).await?;
        let (part, decoded, scratch) = self.decode(permit, part, memory, ts_max).await?;
        self.metrics.deduplicated.inc_by((part.dropped.floats + part.dropped.histograms) as u64);
        total.add_deduplicated(part.dropped);
        Ok((request, decoded, scratch))
    }

    /// Takes the next part of a request, and finds the owners of its timestamps.
    async fn next_ha_part<D: Decode + Send + 'static>(
        self: &Arc<Self>,
        tenant: &TenantId,
        rules: &Arc<HaRules>,
        mut request: D,
        memory: RequestMemory,
        ts_max: TimestampMs,
    ) -> Result<(D, HaPart), WriteError> {
        let (receiver, shared, is_long) = (Arc::clone(self), Arc::clone(rules), request.is_long());
        let read = move || {
            let part = HaPart::read(&mut request, receiver.decoder.options(&memory), &shared.settings, ts_max);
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
                sender.newest_ms,
            ));
        }
        let verdicts = join_all(verdicts).await;
        for (sender, verdict) in part.survey.senders.iter().zip(verdicts) {
            part.pairs.push(match verdict? {
                Verdict::Decided(pair) => Ok(pair),
                Verdict::Refused(reason) => Err(reason),
                Verdict::Undecided => return Err(WriteError::AwaitsElection { cluster: sender.cluster.clone() }),
            });
        }
        Ok((request, part))
    }
}

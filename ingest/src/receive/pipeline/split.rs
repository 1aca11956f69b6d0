//! The additional step of the pipeline for a sender whose series go to the tenants that a label names.
//!
//! Invariant: no limit of one tenant keeps the share of another from being stored, or makes the sender retry.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures::future::maybe_done;
use pharos_append::AppendError;
use pharos_model::{Metadata, TenantId};

use super::{Receiver, Target, Writing};
use crate::receive::deduplicate::Pass;
use crate::receive::rejections::{RATE_LIMIT, Rejections, TENANT_LIMIT, TOO_LARGE};
use crate::receive::shares::GroupedPart;
use crate::receive::{Decode, Decoded, Destination, Scratch, TenantSplit, WriteError, WriteSummary};

/// Without this wait, a leader would propose the first share alone, and the others in a second Raft entry.
const LINGER: Duration = Duration::from_millis(1);

struct DecodedShare {
    destination: Destination,
    decoded: Decoded,
    scratch: Scratch,
}

impl Receiver {
    /// Divides the next part of a request among its tenants, and stores all shares at once.
    pub(super) async fn store_shares<D: Decode + Send + 'static>(
        self: &Arc<Self>,
        writing: &mut Writing<'_>,
        split: &Arc<dyn TenantSplit>,
        request: D,
        pass: Pass,
    ) -> Result<D, WriteError> {
        let permit = writing.permit;
        let own = &permit.destination;
        let is_long = request.is_long();
        let (request, part) = self.group(writing, split, request).await?;

        let mut by_tenant = BTreeMap::<TenantId, Vec<usize>>::new();
        let mut unplaced = BTreeMap::<&'static str, usize>::new();
        let places = split.place(&part.groups.values).await;
        for (at, place) in places.into_iter().enumerate() {
            let tenant = place.unwrap_or_else(|reason| {
                *unplaced.entry(reason).or_default() += part.groups.list[at].samples;
                own.tenant.clone()
            });
            by_tenant.entry(tenant).or_default().push(at);
        }

        // All shares are decoded first, because nothing may be stored of a malformed request.
        let (part, mut shares) = self.decode_shares(writing, split, part, by_tenant, is_long).await?;
        let linger = if shares.len() > 1 { LINGER } else { Duration::ZERO };
        for share in &mut shares {
            writing.prepare(&mut share.decoded, pass, request.has_more());
            share.decoded.batch.linger = linger;
        }

        let sink = Arc::clone(&self.sink).joined().unwrap_or_else(|| Arc::clone(&self.sink));
        let mut stores = Vec::new();
        for DecodedShare { destination, decoded, scratch } in shares {
            let sink = &*sink;
            stores.push(async move {
                let target = Target { destination: &destination, sink, split_from: Some(&own.tenant) };
                let written = self.store_share(target, &**split, decoded, scratch, pass).await;
                (destination.tenant, written)
            });
        }
        for (tenant, written) in join_in_turn(stores).await {
            writing.total.add_share(tenant, written)?;
        }

        self.put_detached(&own.tenant, &**split, &part.groups.detached);
        unplaced.into_iter().for_each(|(reason, samples)| split.count_unplaced(reason, samples));
        writing.total.add(self.only_rejections(own, part.rejections))?;
        Ok(request)
    }

    async fn group<D: Decode + Send + 'static>(
        self: &Arc<Self>,
        writing: &Writing<'_>,
        split: &Arc<dyn TenantSplit>,
        mut request: D,
    ) -> Result<(D, GroupedPart), WriteError> {
        let receiver = Arc::clone(self);
        let split = Arc::clone(split);
        let memory = writing.memory.clone();
        let is_long = request.is_long();
        let read = move || {
            let part = GroupedPart::read(&mut request, receiver.decoder.options(&memory), split.label());
            part.map(|part| (request, part))
        };
        if is_long { self.decode_off_thread(read).await? } else { read() }
    }

    async fn decode_shares(
        self: &Arc<Self>,
        writing: &Writing<'_>,
        split: &Arc<dyn TenantSplit>,
        part: GroupedPart,
        by_tenant: BTreeMap<TenantId, Vec<usize>>,
        is_long: bool,
    ) -> Result<(GroupedPart, Vec<DecodedShare>), WriteError> {
        let receiver = Arc::clone(self);
        let split = Arc::clone(split);
        let memory = writing.memory.clone();
        let ts_max = writing.ts_max;
        let decode = move || {
            let mut shares = Vec::with_capacity(by_tenant.len());
            for (tenant, groups) in by_tenant {
                let destination = split.destination(tenant);
                let mut scratch = receiver.scratch_for(&destination, memory.clone());
                let mut share = part.share(&groups);
                let decoded = receiver.decoder.decode(&destination.tenant, &mut share, ts_max, &mut scratch)?;
                shares.push(DecodedShare { destination, decoded, scratch });
            }
            Ok::<_, WriteError>((part, shares))
        };
        if is_long { self.decode_off_thread(decode).await? } else { decode() }
    }

    /// Stores a share within its tenant's rate. What would fail the request of one tenant rejects only these samples.
    async fn store_share(
        self: &Arc<Self>,
        target: Target<'_>,
        split: &dyn TenantSplit,
        mut decoded: Decoded,
        scratch: Scratch,
        pass: Pass,
    ) -> Result<WriteSummary, WriteError> {
        let tenant = &target.destination.tenant;
        let samples = decoded.samples;
        let newest_ms = decoded.batch.timestamps().max().filter(|_| pass != Pass::StandbyDeltas);
        if let Some(Err(text)) = newest_ms.map(|newest_ms| split.admit(tenant, newest_ms)) {
            decoded.reject_batch(RATE_LIMIT, text);
        }

        let written = self.store(target, decoded, scratch, pass).await;
        let (reason, text) = match &written {
            Err(WriteError::Append(error @ AppendError::TooManyTenants { .. })) => (TENANT_LIMIT, error.to_string()),
            Err(WriteError::Append(error @ AppendError::TooLarge { .. })) => (TOO_LARGE, error.to_string()),
            Ok(stored) | Err(WriteError::PartlyRejected { stored, .. }) => {
                // A tenant does not pay for the retries that the share of another has caused.
                let added = stored.samples.saturating_sub(stored.duplicates);
                newest_ms.into_iter().for_each(|newest_ms| split.count_stored(tenant, newest_ms, added));
                return written;
            }
            Err(_) => return written,
        };

        let mut rejections = Rejections::default();
        rejections.add(reason, samples, || text.clone(), String::new);
        self.only_rejections(target.destination, rejections)
    }

    /// Gives each entry to the tenants that have got series of its metric from the same senders.
    fn put_detached(&self, from: &TenantId, split: &dyn TenantSplit, entries: &[(String, Metadata)]) {
        for (tenant, claimed) in self.metadata.claims().sort(from, entries) {
            if split.may_write(&tenant) {
                self.metrics.count_dropped_metadata(&tenant, self.metadata.put(&tenant, claimed.into_iter().cloned()));
            }
        }
    }
}

/// Polls all futures whenever one is woken. `join_all` would return to the scheduler after every second share, because
/// each yields once so that the others can join its messages.
async fn join_in_turn<F: Future>(futures: Vec<F>) -> Vec<F::Output> {
    let mut all: Vec<_> = futures.into_iter().map(|future| Box::pin(maybe_done(future))).collect();
    poll_fn(|context| {
        let pending = all.iter_mut().map(|future| Pin::as_mut(future).poll(context)).filter(Poll::is_pending).count();
        if pending == 0 { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    all.iter_mut().filter_map(|future| Pin::as_mut(future).take_output()).collect()
}

//! Admits requests, and notes those that had to wait or were refused.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use pharos_append::AppendError;
use pharos_model::{TenantId, TimeRange, TimestampMs};
use tokio::time::Instant;

use super::Receiver;
use crate::receive::delays::{DelaysByTenant, PushDelay, WAIT_NOTED_FROM};
use crate::receive::in_flight::Place;
use crate::receive::response::Total;
use crate::receive::{
    Decode, Destination, RefusalCost, RefusedSamples, RequestMemory, SubmittedSamples, TenantSplit, WriteError,
};

/// An upload that takes longer gives up its place among the requests in flight until its body has arrived.
const UPLOAD_IN_PLACE_MAX: Duration = Duration::from_secs(1);

impl Receiver {
    /// Admits a request. If too many are in flight, it waits a few seconds for others to finish.
    pub(crate) async fn permit(
        self: &Arc<Self>,
        tenant: &TenantId,
        cost: RefusalCost,
    ) -> Result<RequestPermit, WriteError> {
        let place = self.place(tenant, cost).await?;
        self.metrics.in_flight.inc();
        Ok(RequestPermit {
            receiver: self.clone(),
            memory: RequestMemory::default(),
            submitted: SubmittedSamples::default(),
            destination: Destination {
                tenant: tenant.clone(),
                rules: Default::default(),
                refusals: Default::default(),
            },
            split: None,
            cost,
            admitted: Instant::now(),
            place: Some(place),
        })
    }

    async fn place(&self, tenant: &TenantId, cost: RefusalCost) -> Result<Place, WriteError> {
        let arrived = Instant::now();
        let place = self.gate.enter(tenant, cost).await;

        let waited = arrived.elapsed();
        if place.is_err() {
            self.note_refusal(tenant, waited);
        } else if waited >= WAIT_NOTED_FROM {
            self.delays.note(tenant, PushDelay { period: self.period_until_now(waited), has_refusals: false });
        }
        place.inspect_err(|error| self.count_refused(error))
    }

    /// Notes that this node tells a sender to retry for lack of capacity, after its push has `waited`.
    pub fn note_refusal(&self, tenant: &TenantId, waited: Duration) {
        self.delays.note(tenant, PushDelay { period: self.period_until_now(waited), has_refusals: true });
    }

    fn period_until_now(&self, length: Duration) -> TimeRange {
        let now_ms = self.clock.now_ms();
        TimeRange::new(now_ms - length.as_millis() as TimestampMs, now_ms)
    }

    /// Returns the delays since the last call.
    pub fn take_delays(&self) -> DelaysByTenant {
        self.delays.take()
    }
}

/// The permit of an admitted request. The request counts as in flight until the permit is dropped.
#[derive(Debug)]
pub(crate) struct RequestPermit {
    receiver: Arc<Receiver>,
    pub(crate) memory: RequestMemory,
    pub(crate) submitted: SubmittedSamples,
    pub(crate) destination: Destination,
    /// With it, `destination` gets only the series that go to no other tenant.
    pub(crate) split: Option<Arc<dyn TenantSplit>>,
    cost: RefusalCost,
    admitted: Instant,
    /// `None` during a slow upload.
    place: Option<Place>,
}

impl RequestPermit {
    pub(crate) fn receiver(&self) -> &Receiver {
        &self.receiver
    }

    /// Waits for the body. A slow client keeps no other request waiting, and needs a second turn instead.
    pub(crate) async fn upload<T>(&mut self, body: impl Future<Output = T>) -> Result<T, WriteError> {
        let mut body = pin!(body);
        if let Ok(body) = tokio::time::timeout(UPLOAD_IN_PLACE_MAX, &mut body).await {
            return Ok(body);
        }

        drop(self.place.take());
        let body = body.await;
        self.place = Some(self.receiver.place(&self.destination.tenant, self.cost).await?);
        Ok(body)
    }

    /// Counts samples that were rejected permanently, and tells the observer.
    pub(crate) fn report_refused(&self, reason: &'static str, refused: RefusedSamples) {
        self.receiver.report_refused(&self.destination, reason, refused);
    }

    /// Stores a request part by part, and returns it together with the totals for its samples. An error applies to the
    /// whole request and is counted in the metrics.
    pub(crate) async fn write<D: Decode + Send + 'static>(&self, request: D) -> Result<(D, Total), WriteError> {
        let mut writing = pin!(self.receiver.write(self, request));
        let computing = &self.receiver.computing;
        let written = poll_fn(|context| computing.time(|| writing.as_mut().poll(context))).await;
        written.inspect_err(|error| self.record_failure(error))
    }

    /// Records an error that applies to the whole request.
    pub(crate) fn record_failure(&self, error: &WriteError) {
        self.receiver.count_refused(error);
        if matches!(error, WriteError::NoMemory | WriteError::Append(AppendError::Overloaded { .. })) {
            self.receiver.note_refusal(&self.destination.tenant, self.admitted.elapsed());
        }
    }
}

impl Drop for RequestPermit {
    fn drop(&mut self) {
        self.receiver.metrics.in_flight.dec();
    }
}

//! Small unary requests to workers (everything except running fragments), their responses, and their wire encoding.

use datafusion::common::DataFusionError;
use pharos_model::{TenantId, TimeRange};
use pharos_storage::select::PartitionVersion;

use super::channel::{Channels, error_of};
use super::tracking::{Changes, Tracking, WorkerRevision};
use super::trailer::Failure;
use crate::error::QueryError;
use crate::exec::{Probe, ReadId};
use crate::placement::{WorkerId, WorkerUnits};
use crate::source::{Estimate, ReadUnit, Revision, SelectRequest, TrackedRange};
use crate::wire::{WireError, WireFormat, wire_enum, wire_struct};

/// Version of the encoding. Increment it when the meaning of a request or response changes.
const VERSION: u8 = 1;
/// The first bytes of an encoded [`WorkerRequest::Prepare`].
pub(super) const PREPARE_PREFIX: [u8; 2] = [VERSION, 2];

#[derive(Clone, Debug)]
pub(super) enum WorkerRequest {
    /// Estimates the cost of reading from the given units.
    Estimate { request: SelectRequest, units: Vec<ReadUnit> },
    /// Gets the read indexes of a read, tracks changes, and finds the probes that select nothing.
    Prepare { read: ReadId, layout_epoch: u64, tracking: Option<Tracking>, probes: Vec<Probe> },
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum WorkerResponse {
    Estimated(Estimate),
    Failed(Failure),
    Prepared { changes: Option<Changes>, are_empty: Vec<bool> },
}

// Tag 0 of both is retired.
wire_enum!(WorkerRequest {
    1 = Estimate { request, units },
    2 = Prepare { read, layout_epoch, tracking, probes },
});
wire_enum!(WorkerResponse {
    1 = Estimated(estimate),
    2 = Failed(failure),
    3 = Prepared { changes, are_empty },
});
wire_struct!(Tracking { tracked, since });
wire_struct!(Changes { worker_revision, changed });
wire_struct!(Probe { request, units });
wire_struct!(WorkerRevision { incarnation, revision });
wire_struct!(TrackedRange { tenant, units, until_ms });
wire_enum!(Revision { 0 = Partitions(versions), 1 = Whole(revision) });
wire_struct!(PartitionVersion { head, files });
wire_struct!(TimeRange { start_ms, end_ms });
wire_struct!(Estimate { series, samples, bytes });

/// Encodes only the fields that an estimate depends on. Start timestamps do not affect an estimate, and estimates
/// always cover raw samples.
impl WireFormat for SelectRequest {
    fn encode(&self, out: &mut Vec<u8>) {
        let Self { tenant, matchers, range, newest_only, totals_only, start_timestamps: _, downsampling: _ } = self;
        tenant.encode(out);
        matchers.encode(out);
        range.encode(out);
        newest_only.encode(out);
        totals_only.encode(out);
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        Ok(Self {
            tenant: WireFormat::decode(bytes)?,
            matchers: WireFormat::decode(bytes)?,
            range: WireFormat::decode(bytes)?,
            newest_only: WireFormat::decode(bytes)?,
            totals_only: WireFormat::decode(bytes)?,
            start_timestamps: true,
            downsampling: None,
        })
    }
}

impl WireFormat for TenantId {
    fn encode(&self, out: &mut Vec<u8>) {
        self.as_str().to_owned().encode(out);
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        let name = String::decode(bytes)?;
        Self::new(&name).map_err(|error| WireError::Invalid { kind: "tenant", reason: error.to_string() })
    }
}

pub(super) fn encode(value: &impl WireFormat) -> Vec<u8> {
    let mut bytes = VERSION.to_bytes();
    value.encode(&mut bytes);
    bytes
}

pub(super) fn decode<T: WireFormat>(mut bytes: &[u8]) -> Result<T, WireError> {
    match u8::decode(&mut bytes)? {
        VERSION => T::from_bytes(bytes),
        tag => Err(WireError::Tag { kind: "worker request version", tag: u64::from(tag) }),
    }
}

/// Sends a request to a worker. Transport and decoding errors are attributed to the worker.
pub(super) async fn call(
    channels: &dyn Channels,
    worker: &WorkerId,
    message: &WorkerRequest,
) -> Result<WorkerResponse, QueryError> {
    let response = channels.call(worker, encode(message)).await;
    let bytes = response.map_err(|error| error_of(worker, &error))?;
    match decode(&bytes) {
        Ok(WorkerResponse::Failed(failure)) => Err(failure.of(worker)),
        Ok(response) => Ok(response),
        Err(error) => Err(error_of(worker, &DataFusionError::External(Box::new(error)))),
    }
}

/// Returns a worker's estimate of the cost of reading the partitions that are assigned to it.
pub(crate) async fn estimate_on_worker(
    channels: &dyn Channels,
    share: &WorkerUnits,
    request: SelectRequest,
) -> Result<Estimate, QueryError> {
    let message = WorkerRequest::Estimate { request, units: share.units.to_vec() };
    match call(channels, &share.worker, &message).await? {
        WorkerResponse::Estimated(estimate) => Ok(estimate),
        _ => Err(unexpected_response(&share.worker)),
    }
}

/// Returns the error for a response that does not match the request.
pub(super) fn unexpected_response(worker: &WorkerId) -> QueryError {
    QueryError::Worker { worker: worker.clone(), reason: "the response does not match the request".into() }
}

#[cfg(test)]
mod tests {
    use pharos_model::Matcher;

    use super::*;
    use crate::read_unit::tests::unit;

    fn requests() -> Vec<WorkerRequest> {
        let tenant = TenantId::anonymous();
        let tracked = TrackedRange { tenant: tenant.clone(), units: vec![unit(0), unit(7)], until_ms: -3 };
        let versions = vec![
            (unit(0), PartitionVersion { head: 1, files: 2 }),
            (unit(7), PartitionVersion { head: 1 << 41, files: 0 }),
        ];
        let revision = Revision::Partitions(std::sync::Arc::new(versions));
        let matchers = vec![Matcher::equal("a", "b")];
        let range = TimeRange::new(1, 2);
        let request = SelectRequest {
            tenant,
            matchers,
            range,
            newest_only: true,
            totals_only: false,
            start_timestamps: true,
            downsampling: None,
        };
        vec![
            WorkerRequest::Prepare {
                read: ReadId { high: 1, low: 2 },
                layout_epoch: 0,
                tracking: Some(Tracking { tracked: tracked.clone(), since: None }),
                probes: Vec::new(),
            },
            WorkerRequest::Prepare {
                read: ReadId { high: 1, low: 2 },
                layout_epoch: 3,
                tracking: Some(Tracking { tracked, since: Some(WorkerRevision { incarnation: u64::MAX, revision }) }),
                probes: vec![Probe { request: request.clone(), units: vec![unit(4)] }],
            },
            WorkerRequest::Estimate { request, units: vec![unit(3)] },
        ]
    }

    #[test]
    fn requests_round_trip() {
        for message in requests() {
            let bytes = encode(&message);
            assert_eq!(bytes.starts_with(&PREPARE_PREFIX), matches!(message, WorkerRequest::Prepare { .. }));
            let came: WorkerRequest = decode(&bytes).unwrap();
            assert_eq!(format!("{came:?}"), format!("{message:?}"));
            for end in 0..bytes.len() {
                assert!(decode::<WorkerRequest>(&bytes[..end]).is_err());
            }
        }
        assert!(decode::<WorkerRequest>(&[VERSION + 1, 0]).is_err());
    }

    #[test]
    fn responses_round_trip() {
        let worker_revision = WorkerRevision { incarnation: 3, revision: Revision::Whole(9) };
        let changes = Changes { worker_revision, changed: vec![TimeRange::ALL, TimeRange::new(-1, 5)] };
        for response in [
            WorkerResponse::Prepared { changes: Some(changes), are_empty: Vec::new() },
            WorkerResponse::Prepared { changes: None, are_empty: vec![true, false] },
            WorkerResponse::Estimated(Estimate { series: 1, samples: 2, bytes: 3 }),
            WorkerResponse::Failed(Failure::Execution("no".into())),
        ] {
            assert_eq!(decode::<WorkerResponse>(&encode(&response)), Ok(response));
        }
    }
}

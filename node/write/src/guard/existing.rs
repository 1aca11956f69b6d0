//! Finds out which of the series that the plan would refuse already exist, without writing to the Raft log.
//!
//! A sample comes with its labels whenever its sender has no handle, as after a restart, so labels do not imply a new
//! series. The lookup is linearizable: it sees every series whose creation was acknowledged.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pharos_model::binary::{Malformed, Reader, put_prefixed, put_varint};
use pharos_model::{LabelSet, NodeId, PartitionId, TenantId};
use pharos_replica::peers::{Handlers, Raw, client, rejected};
use pharos_replica::{peer_request, raw_message};
use pharos_rpc::peers::CallError;
use pharos_storage::select::Readers;

use super::MemoryGuard;
use super::report::ALL_FROM;

/// A request is sent once it has this size, which bounds how long the lookup holds the partition.
const REQUEST_BYTES_FULL: usize = 256 << 10;
/// Timeout for one node's response, and for the whole lookup including a change of leader.
const CALL_MAX: Duration = Duration::from_secs(5);
const LOOKUP_MAX: Duration = Duration::from_secs(15);

/// A request that [`encode_request`] has encoded.
struct LookupRequest(Bytes);
raw_message!(LookupRequest);
peer_request!(LookupRequest: Call(SeriesLookup) -> Raw);

impl MemoryGuard {
    /// Returns whether each of the series exists, or `None` if the partition has no leader that responds.
    pub async fn exist(&self, partition: PartitionId, tenant: &TenantId, series: &[&LabelSet]) -> Option<Vec<bool>> {
        let mut exist = Vec::with_capacity(series.len());
        while exist.len() < series.len() {
            let (request, count) = encode_request(partition, tenant, &series[exist.len()..]);
            let response = self.call_leader(partition, &request).await.filter(|response| response.len() == count)?;
            exist.extend(response.iter().map(|byte| *byte != 0));
        }
        Some(exist)
    }

    async fn call_leader(&self, partition: PartitionId, request: &Bytes) -> Option<Bytes> {
        let cluster = &self.local.cluster;
        let call = |leader: NodeId| async move {
            if leader == cluster.node_id() {
                respond(self, request.clone()).await.ok()
            } else {
                let request = LookupRequest(request.clone());
                client::call(&**self.liveness.peers(), leader, &request, CALL_MAX).await.ok().map(|Raw(bytes)| bytes)
            }
        };
        cluster.call_leader(partition, LOOKUP_MAX, call).await
    }
}

/// Encodes a request for as many of the series as fit, and returns it with their number.
fn encode_request(partition: PartitionId, tenant: &TenantId, series: &[&LabelSet]) -> (Bytes, usize) {
    let mut request = Vec::new();
    let mut count = 0;
    put_varint(&mut request, u64::from(partition.0));
    put_prefixed(&mut request, tenant.as_str().as_bytes());
    while count < series.len() && request.len() < REQUEST_BYTES_FULL {
        put_prefixed(&mut request, series[count].as_bytes());
        count += 1;
    }
    (request.into(), count)
}

#[derive(Debug, PartialEq, Eq)]
struct Request<'a> {
    partition: PartitionId,
    tenant: TenantId,
    series: Vec<&'a [u8]>,
}

fn decode_request(bytes: &[u8]) -> Result<Request<'_>, Malformed> {
    let mut reader = Reader::new(bytes);
    let partition = PartitionId(u16::try_from(reader.varint("partition")?).map_err(|_| Malformed("partition"))?);
    let tenant = TenantId::new(reader.prefixed_str("tenant id")?).map_err(|_| Malformed("tenant id"))?;
    let mut series = Vec::new();
    while !reader.is_empty() {
        series.push(reader.prefixed("labels")?);
    }
    Ok(Request { partition, tenant, series })
}

pub(crate) fn serve_peers(handlers: &Handlers, guard: &Arc<MemoryGuard>) {
    handlers.serve_call(guard, |guard, LookupRequest(request)| async move { respond(&guard, request).await.map(Raw) });
}

/// Handles a request with the local replica. The response has one byte for each series, which is 1 if it exists.
async fn respond(guard: &MemoryGuard, request: Bytes) -> Result<Bytes, CallError> {
    let malformed = |error: Malformed| rejected(error.to_string());
    let partition = decode_request(&request).map_err(malformed)?.partition;
    // A sender that was cut off must get its series back, unless they would exceed the budget.
    let counts_released = guard.usage_ratio() < ALL_FROM;
    let readers = guard.local.readers(&[partition]).await.map_err(|error| rejected(error.to_string()))?;
    let found = pharos_blocking::spawn(move || {
        let Request { tenant, series, .. } = decode_request(&request).map_err(malformed)?;
        let exist = readers[0].partition().has_series(&tenant, series.into_iter(), counts_released);
        Ok(exist.into_iter().map(u8::from).collect())
    });
    found.await.map_err(|panicked| rejected(panicked.to_string()))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_keeps_the_layout_of_protocol_7() {
        let tenant = TenantId::new("t").unwrap();
        let labels = LabelSet::from_pairs([("a", "b")]);
        let recorded = b"\x07\x01t\x04\x01a\x01b";
        assert_eq!(encode_request(PartitionId(7), &tenant, &[&labels]), (Bytes::from_static(recorded), 1));
        let series = vec![labels.as_bytes()];
        assert_eq!(decode_request(recorded), Ok(Request { partition: PartitionId(7), tenant, series }));
        assert!(decode_request(&recorded[..recorded.len() - 1]).is_err());
    }

    #[test]
    fn many_series_are_split_over_several_requests() {
        let labels = LabelSet::from_pairs([("a", "b".repeat(100 << 10))]);
        assert_eq!(encode_request(PartitionId(0), &TenantId::anonymous(), &[&labels; 5]).1, 3);
    }
}

//! The requests that open a stream, and their wire encoding.

use std::sync::Arc;

use datafusion::common::{Result, exec_datafusion_err};
use datafusion::execution::TaskContext;
use datafusion_distributed::{ExecuteTaskRequest, MaybeEncoded, ProducerHead, SetPlanRequest, TaskKey};
use http::{HeaderMap, HeaderName, HeaderValue};
use pharos_model::ReadScope;
use url::Url;
use uuid::Uuid;

use crate::distributed::bundle::Bundle;
use crate::distributed::channel::RunRequest;
use crate::distributed::fragment::Settings;
use crate::source::ReadUnit;
use crate::table_scan::TableScan;
use crate::wire::{WireError, WireFormat, wire_enum, wire_struct};

#[derive(Debug)]
pub(super) enum Request {
    Plan(PlanRequest),
    Task(TaskRequest),
    /// Added in protocol version 7.
    Scan(ScanRequest),
    /// Replaces `Plan` and `Task` from protocol version 9.
    Run(RunRequest),
    /// Added in protocol version 10.
    Bundle(Bundle),
}

/// A request to read some partitions of a SQL table.
#[derive(Debug)]
pub(super) struct ScanRequest {
    pub settings: Settings,
    pub scope: Option<ReadScope>,
    pub scan: TableScan,
    pub units: Vec<ReadUnit>,
}

/// A plan fragment, which the worker stores for its tasks.
#[derive(Debug)]
pub(super) struct PlanRequest {
    headers: Vec<Header>,
    key: Key,
    task_count: usize,
    plan: Vec<u8>,
    worker_url: String,
    started_ns: usize,
}

/// A request to run one partition of a plan that the worker has received or is about to receive.
#[derive(Debug)]
pub(super) struct TaskRequest {
    key: Key,
    partition: usize,
}

#[derive(Clone, Copy, Debug)]
struct Key(TaskKey);

#[derive(Debug)]
struct Header {
    name: String,
    value: Vec<u8>,
}

wire_enum!(Request { 0 = Plan(plan), 1 = Task(task), 2 = Scan(scan), 3 = Run(run), 4 = Bundle(bundle) });
wire_struct!(ScanRequest { settings, scope, scan, units });
wire_struct!(PlanRequest { headers, key, task_count, plan, worker_url, started_ns });
wire_struct!(TaskRequest { key, partition });
wire_struct!(Header { name, value });

impl WireFormat for Key {
    fn encode(&self, out: &mut Vec<u8>) {
        let TaskKey { query_id, stage_id, task_number } = self.0;
        let (high, low) = query_id.as_u64_pair();
        (high, low).encode(out);
        (stage_id, task_number).encode(out);
    }

    fn decode(bytes: &mut &[u8]) -> Result<Self, WireError> {
        let (high, low) = WireFormat::decode(bytes)?;
        let (stage_id, task_number) = WireFormat::decode(bytes)?;
        Ok(Self(TaskKey { query_id: Uuid::from_u64_pair(high, low), stage_id, task_number }))
    }
}

impl PlanRequest {
    pub(super) fn new(headers: &HeaderMap, request: SetPlanRequest, task: &Arc<TaskContext>) -> Result<Self> {
        let header = |(name, value): (&HeaderName, &HeaderValue)| Header {
            name: name.to_string(),
            value: value.as_bytes().to_vec(),
        };
        Ok(Self {
            headers: headers.iter().map(header).collect(),
            key: Key(request.task_key),
            task_count: request.task_count,
            plan: request.plan.encode(task)?,
            worker_url: request.target_worker_url.into(),
            started_ns: request.query_start_time_ns,
        })
    }

    pub(super) fn into_parts(self) -> Result<(HeaderMap, SetPlanRequest)> {
        let mut headers = HeaderMap::new();
        for Header { name, value } in self.headers {
            let name: HeaderName = name.parse().map_err(|error| exec_datafusion_err!("header `{name}`: {error}"))?;
            let value =
                HeaderValue::from_bytes(&value).map_err(|error| exec_datafusion_err!("header `{name}`: {error}"))?;
            headers.append(name, value);
        }
        let url = &self.worker_url;
        let request = SetPlanRequest {
            task_key: self.key.0,
            task_count: self.task_count,
            plan: MaybeEncoded::Encoded(self.plan),
            work_unit_feed_declarations: Vec::new(),
            target_worker_url: Url::parse(url).map_err(|error| exec_datafusion_err!("worker `{url}`: {error}"))?,
            query_start_time_ns: self.started_ns,
        };
        Ok((headers, request))
    }
}

impl TaskRequest {
    pub(super) fn new(key: TaskKey) -> Self {
        Self { key: Key(key), partition: 0 }
    }
}

impl From<TaskRequest> for ExecuteTaskRequest {
    fn from(TaskRequest { key, partition }: TaskRequest) -> Self {
        Self {
            task_key: key.0,
            target_partition_start: partition,
            target_partition_end: partition.saturating_add(1),
            producer_head: ProducerHead::None,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_plan_comes_as_it_was_sent() {
        let mut headers = HeaderMap::new();
        headers.append("a", HeaderValue::from_static("1"));
        headers.append("a", HeaderValue::from_static("2"));
        let key = TaskKey { query_id: Uuid::from_u64_pair(7, u64::MAX), stage_id: 2, task_number: 300 };
        let request = SetPlanRequest {
            task_key: key,
            task_count: 3,
            plan: MaybeEncoded::Encoded(vec![1, 2, 255]),
            work_unit_feed_declarations: Vec::new(),
            target_worker_url: Url::parse("worker://node-1").unwrap(),
            query_start_time_ns: 1 << 60,
        };
        let sent = Request::Plan(PlanRequest::new(&headers, request, &Arc::default()).unwrap()).to_bytes();
        let Request::Plan(came) = Request::from_bytes(&sent).unwrap() else { panic!("a plan") };
        let (came_headers, came) = came.into_parts().unwrap();
        assert_eq!(came_headers, headers);
        assert_eq!((came.task_key, came.task_count, came.query_start_time_ns), (key, 3, 1 << 60));
        assert_eq!(came.target_worker_url.as_str(), "worker://node-1");
        assert_eq!(came.plan.encode(&Arc::default()).unwrap(), [1, 2, 255]);
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_request_or_an_error(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            if let Ok(Request::Plan(plan)) = Request::from_bytes(&bytes) {
                let _ = plan.into_parts();
            }
        }
    }
}

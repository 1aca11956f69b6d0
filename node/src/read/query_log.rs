//! The query log of `global.query_log_file`: one JSON line per query, in the format of Prometheus, with the tenant and
//! the caller added.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;

use pharos_model::time::rfc3339_millis;
use pharos_model::{Clock, TimestampMs, metrics};
use pharos_query::engine::{EndedQuery, QueryLog};
use pharos_query::{Engine, QueryStats};
use prometheus::{IntCounter, IntGauge, Registry};
use serde_json::json;
use tracing::warn;

use crate::json::{StatsDetail, write_stats};

/// Maximum number of lines that wait to be written. Further lines are dropped and counted.
const LINES_WAITING_MAX: usize = 1024;

/// Opens the configured query log. The file is reopened on every reload, so that it can be rotated.
#[derive(Debug)]
pub(crate) struct QueryLogs {
    clock: Arc<dyn Clock>,
    enabled: IntGauge,
    failures: IntCounter,
}

/// An open query log, which a dedicated thread writes.
#[derive(Debug)]
struct QueryLogFile {
    lines: SyncSender<Vec<u8>>,
    clock: Arc<dyn Clock>,
    failures: IntCounter,
}

impl QueryLogs {
    pub(crate) fn register(clock: Arc<dyn Clock>, registry: &Registry) -> Result<Self, prometheus::Error> {
        let enabled = metrics::gauge(registry, "prometheus_engine_query_log_enabled", "State of the query log.")?;
        let failures = metrics::counter(
            registry,
            "prometheus_engine_query_log_failures_total",
            "The number of query log failures.",
        )?;
        Ok(Self { clock, enabled, failures })
    }

    /// Opens the query log of a configuration that has not been applied yet. Returns `None` for an empty path.
    pub(crate) fn open(&self, path: &str) -> io::Result<Option<Arc<dyn QueryLog>>> {
        if path.is_empty() { Ok(None) } else { self.open_file(Path::new(path)).map(Some) }
    }

    /// Switches the engine to `log`, replacing the previous query log.
    pub(crate) fn apply(&self, engine: &Engine, log: Option<Arc<dyn QueryLog>>) {
        self.enabled.set(i64::from(log.is_some()));
        engine.set_query_log(log);
    }

    fn open_file(&self, path: &Path) -> io::Result<Arc<dyn QueryLog>> {
        let named = |error: io::Error| {
            io::Error::new(error.kind(), format!("can't create json log file: {}: {error}", path.display()))
        };
        let file = OpenOptions::new().append(true).create(true).open(path).map_err(named)?;
        let (lines, waiting) = sync_channel(LINES_WAITING_MAX);
        let failures = self.failures.clone();
        thread::Builder::new().name("query-log".to_owned()).spawn(move || write(file, &waiting, &failures))?;
        Ok(Arc::new(QueryLogFile { lines, clock: self.clock.clone(), failures: self.failures.clone() }))
    }
}

/// Writes lines to the file until all senders are dropped.
fn write(mut file: File, waiting: &Receiver<Vec<u8>>, failures: &IntCounter) {
    let mut fails = false;
    while let Ok(line) = waiting.recv() {
        match file.write_all(&line) {
            Ok(()) => fails = false,
            Err(error) => {
                failures.inc();
                if !fails {
                    warn!(err = %error, "can't log query");
                }
                fails = true;
            }
        }
    }
}

impl QueryLog for QueryLogFile {
    fn log(&self, ended: &EndedQuery<'_>) {
        if self.lines.try_send(line(ended, self.clock.now_ms())).is_err() {
            self.failures.inc();
        }
    }
}

fn line(ended: &EndedQuery<'_>, now_ms: TimestampMs) -> Vec<u8> {
    let [start, end, now] = [ended.start_ms, ended.end_ms, now_ms].map(rfc3339_millis);
    let seconds = ended.step_ms.unwrap_or(0) / 1000;
    let params = json!({"end": end, "query": ended.query, "start": start, "step": seconds});
    let mut fields = json!({"time": now, "level": "INFO", "msg": "promql query logged", "params": params});
    fields["tenant"] = ended.tenant.into();
    if let Err(error) = ended.outcome {
        fields["error"] = error.to_string().into();
    }

    let mut out = fields.to_string().into_bytes();
    out.pop();
    out.extend_from_slice(b",\"stats\":");
    write_stats(&mut out, ended.outcome.unwrap_or(&QueryStats::default()), StatsDetail::Basic);

    if let Some(origin) = ended.origin {
        let origin = serde_json::to_vec(origin).expect("texts always have a JSON form");
        out.push(b',');
        // Append the object's fields without its braces.
        out.extend_from_slice(&origin[1..origin.len() - 1]);
    }

    out.extend_from_slice(b"}\n");
    out
}

#[cfg(test)]
mod tests {
    use pharos_query::QueryError;
    use pharos_query::engine::{Caller, QueryOrigin};

    use super::*;

    #[test]
    fn a_line_is_that_of_prometheus_with_the_tenant_and_the_caller() {
        let origin = QueryOrigin::HttpRequest {
            client_ip: "127.0.0.1".to_owned(),
            method: "GET".to_owned(),
            path: "/api/v1/query_range".to_owned(),
            caller: Caller { user: Some("u".to_owned()), ..Caller::default() },
        };
        let stats = QueryStats::default();
        let query = "up \"x\"";
        let origin = Some(&origin);
        let ended = EndedQuery {
            tenant: "a",
            query,
            start_ms: 0,
            end_ms: 3_600_000,
            step_ms: Some(5000),
            origin,
            outcome: Ok(&stats),
        };
        let expected = concat!(
            r#"{"time":"1970-01-01T00:00:01.500Z","level":"INFO","msg":"promql query logged","#,
            r#""params":{"end":"1970-01-01T01:00:00.000Z","query":"up \"x\"","start":"1970-01-01T00:00:00.000Z","step":5},"#,
            r#""tenant":"a","stats":{"timings":{"evalTotalTime":0,"resultSortTime":0,"queryPreparationTime":0,"innerEvalTime":0,"#,
            r#""execQueueTime":0,"execTotalTime":0},"samples":{"totalQueryableSamples":0,"samplesRead":0,"seriesTouched":0,"peakSamples":0}},"#,
            r#""httpRequest":{"clientIP":"127.0.0.1","method":"GET","path":"/api/v1/query_range","user":"u"}}"#,
            "\n"
        );
        assert_eq!(String::from_utf8(line(&ended, 1500)).unwrap(), expected);

        let error = QueryError::Timeout { phase: "query queue" };
        let failed = EndedQuery { step_ms: None, origin: None, outcome: Err(&error), ..ended };
        let line: serde_json::Value = serde_json::from_slice(&line(&failed, 0)).unwrap();
        assert_eq!((&line["error"], &line["params"]["step"]), (&"query timed out in query queue".into(), &0.into()));
    }
}

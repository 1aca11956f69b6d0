//! The requests of an import, and their retries.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use pharos_maintenance::import::{ImportRefused, ImportState};
use pharos_model::causes::with_causes;
use pharos_model::labels::Label;
use pharos_model::{BlockSpan, LabelSet, MatchOp, Matcher, TenantId, TimeRange, TimestampMs};
use pharos_node::{App, StoredTimes};
use pharos_query::QueryError;
use serde_json::Value;

use super::progress::clear_bar;
use crate::client::{Client, ClientError};
use crate::eprint_line;
use crate::fields::{items, text};

const STORED_TIMES: &str = "import/stored";
/// How long a request is retried while the server is unreachable. A node reports that its own import is stuck after as long.
const SILENCE_MAX: Duration = Duration::from_secs(180);
/// How long a request is retried while the server reports a temporary error, for example because a partition has no
/// leader or too many small blocks arrived at once.
const BUSY_MAX: Duration = Duration::from_secs(3600);
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// The tenant and the cluster that blocks are imported into.
#[derive(Debug)]
pub(super) struct Destination {
    pub cluster: Cluster,
    pub tenant: TenantId,
    /// The timestamp of the newest sample in all blocks.
    pub newest_ms: TimestampMs,
    /// Whether the cluster says when it has samples. The credentials of an import need not allow that.
    pub may_compare: bool,
}

#[derive(Debug)]
pub(super) enum Cluster {
    Remote(Box<Client>),
    /// The node of this process.
    Own(Arc<App>),
}

impl Destination {
    pub(super) fn is_own(&self) -> bool {
        matches!(self.cluster, Cluster::Own(_))
    }

    /// Returns the progress under a name, and what the retention would keep with `bytes` more.
    pub(super) async fn state(&self, name: &str, bytes: u64) -> Result<ImportState, ClientError> {
        let client = match &self.cluster {
            Cluster::Remote(client) => client,
            Cluster::Own(app) => {
                let state = app.node.admin().import_state(&self.tenant, name, self.newest_ms, bytes).await;
                return state.map_err(refused);
            }
        };

        let newest = self.newest_ms as f64 / 1000.0;
        let path = format!("import?block={name}&newest={newest}&bytes={bytes}");
        let response = self.retried(async || client.get(&path).await).await;
        let mut response = response.map_err(|error| match error {
            ClientError::NotJson { status: http::StatusCode::NOT_FOUND, .. } => {
                incompatible_server("it has no /api/v1/import")
            }
            other => other,
        })?;
        let data = response["data"].take();
        serde_json::from_value(data).map_err(incompatible_server)
    }

    /// Returns false only if the tenant has no sample in the span.
    pub(super) async fn may_have_samples(&self, span: BlockSpan) -> Result<bool, ClientError> {
        let client = match &self.cluster {
            Cluster::Remote(client) => client,
            Cluster::Own(app) => {
                let found = Box::pin(app.may_have_samples(&self.tenant, range_of(span)));
                return found.await.map_err(|error| unavailable(&error));
            }
        };

        let path = format!("labels?start={}&end={}&limit=1", seconds(span.start_ms), seconds(span.end_ms - 1));
        let response = self.retried(async || client.get(&path).await).await?;
        // A warning may stand for samples that a limit hides.
        Ok(!items(&response["data"]).is_empty() || !items(&response["warnings"]).is_empty())
    }

    /// Returns the times of the raw samples in the span, for the series that have all these labels.
    pub(super) async fn stored_times(&self, labels: &LabelSet, span: BlockSpan) -> Result<StoredTimes, ClientError> {
        let client = match &self.cluster {
            Cluster::Remote(client) => client,
            Cluster::Own(app) => {
                let matcher =
                    |label: Label<'_>| Matcher::new(MatchOp::Equal, label.name, label.value).expect("it is no pattern");
                let read = async || {
                    let matchers = labels.iter().map(matcher).collect();
                    app.stored_times(&self.tenant, matchers, range_of(span)).await.map_err(|error| unavailable(&error))
                };
                return self.retried(read).await;
            }
        };

        let form =
            [("match[]", labels.to_string()), ("start", seconds(span.start_ms)), ("end", seconds(span.end_ms - 1))];
        let mut response = self.retried(async || client.post(STORED_TIMES, &form).await).await?;
        serde_json::from_value(response["data"].take()).map_err(incompatible_server)
    }

    /// Returns the series that have all these labels, and a sample in the span. The series API is less exact about time.
    pub(super) async fn series_with(&self, labels: &LabelSet, span: BlockSpan) -> Result<Vec<LabelSet>, ClientError> {
        let query = format!("last_over_time({labels}[{}ms])", span.end_ms - span.start_ms);
        let response = self.client().post("query", &[("query", query), ("time", seconds(span.end_ms - 1))]).await?;
        Ok(items(&response["data"]["result"]).iter().map(labels_of).collect())
    }

    /// Returns the values of each series by their times. A native histogram is represented by its count.
    pub(super) async fn range(
        &self,
        query: &str,
        times: TimeRange,
        step_ms: i64,
        resolution: &str,
    ) -> Result<BTreeMap<LabelSet, BTreeMap<TimestampMs, f64>>, ClientError> {
        let form = [
            ("query", query.to_owned()),
            ("start", seconds(times.start_ms)),
            ("end", seconds(times.end_ms)),
            ("step", format!("{step_ms}ms")),
            ("resolution", resolution.to_owned()),
        ];
        let response = self.retried(async || self.client().post("query_range", &form).await).await?;

        let point = |point: &Value| -> Option<(TimestampMs, f64)> {
            let value = point[1].as_str().or_else(|| point[1]["count"].as_str())?;
            Some((time_of(point)?, value.parse().ok()?))
        };
        let mut matrix = BTreeMap::new();
        for series in items(&response["data"]["result"]) {
            let points = items(&series["values"]).iter().chain(items(&series["histograms"]));
            matrix.insert(labels_of(series), points.filter_map(point).collect());
        }
        Ok(matrix)
    }

    /// Sends a part and returns the number of samples that it added. Sending a part is idempotent.
    pub(super) async fn send(&self, part: Bytes) -> Result<u64, ClientError> {
        let send = async || match &self.cluster {
            Cluster::Remote(client) => {
                let response = client.post_bytes("import", part.clone()).await?;
                Ok(response["data"]["samples"].as_u64().unwrap_or_default())
            }
            Cluster::Own(app) => app.node.admin().import(&self.tenant, part.clone()).await.map_err(refused),
        };
        self.retried(send).await
    }

    fn client(&self) -> &Client {
        match &self.cluster {
            Cluster::Remote(client) => client,
            Cluster::Own(_) => unreachable!("a node compares its own import with no other"),
        }
    }

    async fn retried<T>(&self, send: impl AsyncFn() -> Result<T, ClientError>) -> Result<T, ClientError> {
        let began = Instant::now();
        let mut pause = PAUSE_MIN;
        loop {
            match send().await {
                Err(error) if error.is_transient() => {
                    let is_busy = matches!(error, ClientError::Refused { .. });
                    let patience = if is_busy && !self.is_own() { BUSY_MAX } else { SILENCE_MAX };
                    if began.elapsed() >= patience {
                        return Err(error);
                    }
                    tokio::time::sleep(pause).await;
                    if pause < PAUSE_MAX && pause * 2 >= PAUSE_MAX && !self.is_own() {
                        clear_bar();
                        eprint_line(format_args!("waiting: {}", with_causes(&error)));
                    }
                    pause = (pause * 2).min(PAUSE_MAX);
                }
                done => return done,
            }
        }
    }
}

/// Returns false if the credentials do not allow queries of the whole tenant, or if the server is of release 0.3.0. Other
/// errors are left to the requests that follow.
pub(super) async fn may_compare(client: &Client) -> bool {
    let is_unknown =
        |error: &ClientError| matches!(error, ClientError::NotJson { status: http::StatusCode::NOT_FOUND, .. });
    !client.post(STORED_TIMES, &[]).await.is_err_and(|error| is_denied(&error) || is_unknown(&error))
}

pub(super) fn is_denied(error: &ClientError) -> bool {
    matches!(error, ClientError::Unauthorized { .. } | ClientError::Refused { status: http::StatusCode::FORBIDDEN, .. })
}

fn refused(ImportRefused { reason, is_temporary }: ImportRefused) -> ClientError {
    let status =
        if is_temporary { http::StatusCode::SERVICE_UNAVAILABLE } else { http::StatusCode::UNPROCESSABLE_ENTITY };
    ClientError::Refused { status, kind: "import".to_owned(), text: reason }
}

fn unavailable(error: &QueryError) -> ClientError {
    refused(ImportRefused { reason: with_causes(error), is_temporary: true })
}

fn range_of(span: BlockSpan) -> TimeRange {
    TimeRange::new(span.start_ms, span.end_ms - 1)
}

fn time_of(point: &Value) -> Option<TimestampMs> {
    Some((point[0].as_f64()? * 1000.0).round() as i64)
}

fn labels_of(series: &Value) -> LabelSet {
    let pairs = series["metric"].as_object().into_iter().flatten();
    LabelSet::from_pairs(pairs.map(|(name, value)| (name, text(value))))
}

fn seconds(ms: TimestampMs) -> String {
    (ms as f64 / 1000.0).to_string()
}

pub(super) fn incompatible_server(reason: impl std::fmt::Display) -> ClientError {
    let text = format!(
        "the server runs a different release or is not Pharos ({reason}): use `pharos import` from the server's release"
    );
    ClientError::Refused { status: http::StatusCode::NOT_FOUND, kind: "not_found".to_owned(), text }
}

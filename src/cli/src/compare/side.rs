//! The requests to the two systems.

use std::collections::BTreeMap;
use std::time::Duration;

use http::{Method, StatusCode};
use pharos_model::causes::with_causes;
use pharos_model::{LabelSet, TimeRange, TimestampMs, redact};
use serde_json::Value;

use crate::client::{Client, ClientError};
use crate::fields::{items, text};

const ALERTING_PATHS: [&str; 3] = ["rules", "alerts", "status/notifications"];
/// The parameter with which Thanos Query may read downsampled blocks.
const RESOLUTION: &str = "max_source_resolution";

/// The result of a query at one time. A value is the text of a number, or a histogram.
pub(super) type Vector = BTreeMap<LabelSet, Value>;
pub(super) type Matrix = BTreeMap<TimestampMs, Vector>;

#[derive(Debug)]
pub(super) struct Sides {
    pub old: Side,
    pub new: Side,
}

#[derive(Debug)]
pub(super) struct Side {
    pub client: Client,
    pub is_old: bool,
    /// Whether the rules and the Alertmanager are those of a tenant of Pharos, which has them below `/mimir`.
    pub has_tenant_alerting: bool,
    pub timeout: Duration,
    pub series_max: usize,
}

/// The reason why something cannot be compared.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unanswered {
    /// Another attempt would end in the same way, for example because the old system lacks the route.
    #[error("{0}")]
    Unsupported(String),
    #[error("Pharos rejects it: {0}")]
    Rejected(String),
    #[error("{0}")]
    Failed(String),
}

impl Sides {
    /// Like all methods here, returns the old system's response first.
    pub(super) async fn get(&self, path: &str) -> Result<[Value; 2], Unanswered> {
        Ok([self.old.get(path).await?, self.new.get(path).await?])
    }

    pub(super) async fn instant(&self, query: &str, at: TimestampMs) -> Result<[Vector; 2], Unanswered> {
        Ok([self.old.instant(query, at).await?, self.new.instant(query, at).await?])
    }

    pub(super) async fn are_one_server(&self) -> bool {
        for (path, field) in [("status/runtimeinfo", "/startTime"), ("status/cluster", "/cluster/id")] {
            if let Ok([old, new]) = self.get(path).await
                && old.pointer(field).is_some_and(|value| Some(value) == new.pointer(field))
            {
                return true;
            }
        }
        false
    }
}

impl Side {
    pub(super) async fn get(&self, path: &str) -> Result<Value, Unanswered> {
        if self.has_tenant_alerting && ALERTING_PATHS.contains(&path) {
            let path = format!("mimir/prometheus/api/v1/{path}");
            return self.data(Box::pin(self.client.call_plain(Method::GET, &path)).await);
        }
        self.data(Box::pin(self.client.get(path)).await)
    }

    /// Returns a list of the Alertmanager's API.
    pub(super) async fn list(&self, name: &str) -> Result<Vec<Value>, Unanswered> {
        let prefix = if self.has_tenant_alerting { "mimir/alertmanager/" } else { "" };
        match Box::pin(self.client.call_plain(Method::GET, &format!("{prefix}api/v2/{name}"))).await {
            Ok(Value::Array(list)) => Ok(list),
            Ok(_) => Err(Unanswered::Failed(format!("{} does not return a list of {name}", self.name()))),
            Err(error) => Err(Unanswered::Failed(self.unanswered(&error).to_string())),
        }
    }

    pub(super) async fn instant(&self, query: &str, at: TimestampMs) -> Result<Vector, Unanswered> {
        Ok(self.query("query", query, vec![("time", seconds(at))]).await?.into_values().next().unwrap_or_default())
    }

    /// The times should be multiples of the step, because query frontends move them there.
    pub(super) async fn range(&self, query: &str, times: TimeRange, step_ms: i64) -> Result<Matrix, Unanswered> {
        self.query("query_range", query, range_form(times, step_ms)).await
    }

    /// Like [`Self::range`], but Thanos also reads its downsampled blocks. Other systems ignore the difference.
    pub(super) async fn downsampled_range(
        &self,
        query: &str,
        times: TimeRange,
        step_ms: i64,
    ) -> Result<Matrix, Unanswered> {
        let mut form = range_form(times, step_ms);
        form.push((RESOLUTION, "1h".to_owned()));
        self.query("query_range", query, form).await
    }

    pub(super) fn check_series(&self, count: usize) -> Result<(), Unanswered> {
        if count > self.series_max {
            return Err(Unanswered::Unsupported(format!(
                "{} has more than --max-series={} series",
                self.name(),
                self.series_max
            )));
        }
        Ok(())
    }

    async fn query(&self, path: &str, query: &str, mut form: Vec<(&str, String)>) -> Result<Matrix, Unanswered> {
        form.push(("query", query.to_owned()));
        form.push(("timeout", self.timeout.as_secs_f64().to_string()));
        form.push(("limit", (self.series_max + 1).to_string()));
        if self.is_old {
            // Thanos may otherwise leave out stores, or read downsampled blocks.
            form.push(("partial_response", "false".to_owned()));
            if form.iter().all(|(name, _)| *name != RESOLUTION) {
                form.push((RESOLUTION, "0s".to_owned()));
            }
        }
        let response = Box::pin(self.client.post(path, &form)).await;
        if let Some(response) = response.as_ref().ok().filter(|response| response["data"]["resultType"] != "scalar") {
            self.check_series(items(&response["data"]["result"]).len())?;
        }
        Ok(matrix(&self.data(response)?))
    }

    fn data(&self, response: Result<Value, ClientError>) -> Result<Value, Unanswered> {
        let mut response = response.map_err(|error| self.unanswered(&error))?;
        let mut warnings = items(&response["warnings"]).iter().map(text);
        // What Pharos lacks shows as a difference, but what the old system leaves out would not.
        if let Some(warning) = warnings.find(|warning| self.is_old && !warning.starts_with("PromQL ")) {
            return Err(Unanswered::Failed(format!("the old system's response may be incomplete: {warning}")));
        }
        Ok(response["data"].take())
    }

    fn unanswered(&self, error: &ClientError) -> Unanswered {
        let causes = redact::urls_in(&with_causes(error)).into_owned();
        let reason = format!("{}: {}", self.name(), causes.lines().next().unwrap_or_default());
        let status = match error {
            ClientError::Unauthorized { url } if self.is_old => {
                let url = redact::url(url);
                return Unanswered::Failed(format!(
                    "{url} returned 401 Unauthorized: --help lists the flags for the credentials of each server"
                ));
            }
            ClientError::NotJson { status, .. } | ClientError::Refused { status, .. } => *status,
            _ => return Unanswered::Failed(reason),
        };
        let is_invalid = matches!(status, StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY);
        let is_absent =
            matches!(status, StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_IMPLEMENTED);
        match self.is_old {
            true if is_invalid || is_absent => Unanswered::Unsupported(reason),
            false if is_invalid => Unanswered::Rejected(causes),
            _ => Unanswered::Failed(reason),
        }
    }

    fn name(&self) -> &'static str {
        if self.is_old { "the old system" } else { "Pharos" }
    }
}

fn range_form(times: TimeRange, step_ms: i64) -> Vec<(&'static str, String)> {
    vec![("start", seconds(times.start_ms)), ("end", seconds(times.end_ms)), ("step", seconds(step_ms))]
}

fn seconds(ms: i64) -> String {
    (ms as f64 / 1000.0).to_string()
}

fn matrix(data: &Value) -> Matrix {
    let mut matrix = Matrix::new();
    let mut add = |labels: &LabelSet, point: &Value| {
        if let Some(seconds) = point[0].as_f64() {
            matrix.entry((seconds * 1000.0).round() as i64).or_default().insert(labels.clone(), point[1].clone());
        }
    };
    // A scalar is one point in place of the list of series.
    add(&LabelSet::empty(), &data["result"]);
    for series in items(&data["result"]) {
        let pairs = series["metric"].as_object().into_iter().flatten();
        let labels = LabelSet::from_pairs(pairs.map(|(name, value)| (name, text(value))));
        let points = items(&series["values"]).iter().chain(items(&series["histograms"]));
        points.chain([&series["value"], &series["histogram"]]).for_each(|point| add(&labels, point));
    }
    matrix
}

pub(super) fn number(value: &Value) -> Option<f64> {
    value.as_str()?.parse().ok()
}

//! The requests to the two systems.

use std::collections::BTreeMap;
use std::time::Duration;

use http::{Method, StatusCode};
use pharos_model::causes::with_causes;
use pharos_model::{BlockSpan, LabelSet, TimeRange, TimestampMs, redact};
use serde_json::Value;

use super::refusal::{self, Route, Unanswered};
use super::windows::Windows;
use crate::client::{Client, ClientError};
use crate::fields::{items, text};

const ALERTING_PATHS: [&str; 3] = ["rules", "alerts", "status/notifications"];
/// The warnings that do not mean missing data. Older releases of Thanos send the second for a time without blocks.
const HARMLESS_WARNINGS: [&str; 2] = ["PromQL ", "No StoreAPIs matched"];

/// The result of a query at one time. A value is the text of a number, or a histogram.
pub(super) type Vector = BTreeMap<LabelSet, Value>;
pub(super) type Matrix = BTreeMap<TimestampMs, Vector>;
type Form = Vec<(&'static str, String)>;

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
    /// Whether it accepts only a query and its times, as the managed service of Google does.
    pub is_strict: bool,
    pub timeout: Duration,
    pub series_max: usize,
}

/// What Thanos reads for a query. Other systems ignore it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    resolution_max: &'static str,
    is_deduplicated: bool,
}

impl Reading {
    pub(super) const RAW: Self = Self { resolution_max: "0s", is_deduplicated: true };
    pub(super) const FIVE_MINUTES: Self = Self { resolution_max: "5m", ..Self::RAW };
    pub(super) const HOURLY: Self = Self { resolution_max: "1h", ..Self::RAW };

    /// Keeps the series of replicas apart, with their replica labels.
    pub(super) fn of_each_replica(self) -> Self {
        Self { is_deduplicated: false, ..self }
    }
}

impl Sides {
    /// Like all methods here, returns the old system's response first.
    pub(super) async fn get(&self, path: &str) -> Result<[Value; 2], Unanswered> {
        Ok([self.old.get(path).await?, self.new.get(path).await?])
    }

    pub(super) async fn instant(&self, query: &str, at: TimestampMs) -> Result<[Vector; 2], Unanswered> {
        Ok([self.old.instant(query, at).await?, self.new.instant(query, at).await?])
    }

    /// Returns whether both URLs lead to one server or cluster. The ID of the cluster decides if both report one,
    /// because two servers can start in the same millisecond.
    pub(super) async fn are_one_server(&self) -> bool {
        for (path, field) in [("status/cluster", "/cluster/id"), ("status/runtimeinfo", "/startTime")] {
            if let Ok([old, new]) = self.get(path).await
                && let (Some(old), Some(new)) = (old.pointer(field), new.pointer(field))
            {
                return old == new;
            }
        }
        false
    }
}

impl Side {
    /// Leaves out all optional parameters from now on, if the server calls a trivial query with them invalid.
    pub(super) async fn detect_strictness(&mut self, at: TimestampMs) {
        let form = self.query_form("1", vec![("time", seconds(at))], Reading::RAW);
        self.is_strict = matches!(
            Box::pin(self.client.post("query", &form)).await,
            Err(ClientError::Refused { status: StatusCode::BAD_REQUEST, .. }
                | ClientError::NotJson { status: StatusCode::BAD_REQUEST, .. })
        );
    }

    pub(super) async fn get(&self, path: &str) -> Result<Value, Unanswered> {
        if self.has_tenant_alerting && ALERTING_PATHS.contains(&path) {
            let path = format!("mimir/prometheus/api/v1/{path}");
            return self.data(Route::Optional, Box::pin(self.client.call_plain(Method::GET, &path)).await);
        }
        self.data(Route::Optional, Box::pin(self.client.get(path)).await)
    }

    /// Returns the rules of Pharos. A tenant has none if the routes below `/mimir` are not enabled.
    pub(super) async fn rules(&self) -> Result<Value, Unanswered> {
        if !self.has_tenant_alerting {
            return self.get("rules").await;
        }
        match Box::pin(self.client.call_plain(Method::GET, "mimir/prometheus/api/v1/rules")).await {
            Err(
                ClientError::Refused { status: StatusCode::NOT_FOUND, .. }
                | ClientError::NotJson { status: StatusCode::NOT_FOUND, .. },
            ) => Ok(Value::Null),
            response => self.data(Route::Required, response),
        }
    }

    /// Returns a response of the Alertmanager's API.
    pub(super) async fn alertmanager(&self, name: &str) -> Result<Value, Unanswered> {
        let prefix = if self.has_tenant_alerting { "mimir/alertmanager/" } else { "" };
        let response = Box::pin(self.client.call_plain(Method::GET, &format!("{prefix}api/v2/{name}"))).await;
        response.map_err(|error| Unanswered::Failed(self.unanswered(Route::Required, &error).to_string()))
    }

    /// Returns a list of the Alertmanager's API.
    pub(super) async fn list(&self, name: &str) -> Result<Vec<Value>, Unanswered> {
        match self.alertmanager(name).await? {
            Value::Array(list) => Ok(list),
            _ => Err(Unanswered::Failed(format!("{} does not return a list of {name}", self.name()))),
        }
    }

    /// Returns the metrics of the blocks that overlap a span. It reads no samples.
    pub(super) async fn metric_names(&self, span: BlockSpan) -> Result<Vec<String>, Unanswered> {
        let complete = if self.is_strict { "" } else { "&partial_response=false" };
        let times = format!("start={}&end={}", seconds(span.start_ms), seconds(span.end_ms - 1));
        match self.get(&format!("label/__name__/values?{times}{complete}")).await? {
            Value::Array(names) => Ok(names.iter().map(|name| text(name).to_owned()).collect()),
            Value::Null => Ok(Vec::new()),
            _ => Err(Unanswered::Failed(format!("{} does not return a list of metrics", self.name()))),
        }
    }

    pub(super) async fn instant(&self, query: &str, at: TimestampMs) -> Result<Vector, Unanswered> {
        Ok(self.evaluate(query, at, Reading::RAW).await?.into_values().next().unwrap_or_default())
    }

    /// Runs an instant query, which may also be a range selector.
    pub(super) async fn evaluate(&self, query: &str, at: TimestampMs, reading: Reading) -> Result<Matrix, Unanswered> {
        self.query("query", self.query_form(query, vec![("time", seconds(at))], reading)).await
    }

    /// The times should be multiples of the step, because query frontends move them there.
    pub(super) async fn range(&self, query: &str, times: TimeRange, step_ms: i64) -> Result<Matrix, Unanswered> {
        self.query("query_range", self.query_form(query, range_form(times, step_ms), Reading::RAW)).await
    }

    /// Evaluates a query at the end of each window.
    pub(super) async fn over(&self, query: &str, windows: Windows, reading: Reading) -> Result<Matrix, Unanswered> {
        let Windows { ends, length_ms } = windows;
        if windows.count() > 1 {
            return self.query("query_range", self.query_form(query, range_form(ends, length_ms), reading)).await;
        }
        Ok(self.evaluate(query, ends.end_ms, reading).await?.into_values().map(|all| (ends.end_ms, all)).collect())
    }

    pub(super) fn check_series(&self, count: usize) -> Result<(), Unanswered> {
        if count > self.series_max {
            let name = self.name();
            return Err(Unanswered::TooLarge(format!("{name} has more than --max-series={} series", self.series_max)));
        }
        Ok(())
    }

    fn query_form(&self, query: &str, mut form: Form, reading: Reading) -> Form {
        form.push(("query", query.to_owned()));
        if self.is_strict {
            return form;
        }

        form.push(("timeout", self.timeout.as_secs_f64().to_string()));
        form.push(("limit", (self.series_max + 1).to_string()));
        if self.is_old {
            // Thanos may otherwise leave out stores, or read downsampled blocks.
            form.push(("partial_response", "false".to_owned()));
            form.push(("max_source_resolution", reading.resolution_max.to_owned()));
            form.push(("dedup", reading.is_deduplicated.to_string()));
        }
        form
    }

    async fn query(&self, path: &str, form: Form) -> Result<Matrix, Unanswered> {
        let response = Box::pin(self.client.post(path, &form)).await;
        if let Some(response) = response.as_ref().ok().filter(|response| response["data"]["resultType"] != "scalar") {
            self.check_series(items(&response["data"]["result"]).len())?;
        }

        let data = self.data(Route::Required, response)?;
        if !data["resultType"].is_string() {
            return Err(Unanswered::Failed(format!("{} does not return the result of a query", self.name())));
        }
        Ok(matrix(&data))
    }

    fn data(&self, route: Route, response: Result<Value, ClientError>) -> Result<Value, Unanswered> {
        let mut response = response.map_err(|error| self.unanswered(route, &error))?;
        let is_harmless = |warning: &str| HARMLESS_WARNINGS.iter().any(|start| warning.starts_with(start));
        let mut warnings = items(&response["warnings"]).iter().map(text);
        // What Pharos lacks shows as a difference, but what the old system leaves out would not.
        if let Some(warning) = warnings.find(|warning| self.is_old && !is_harmless(warning)) {
            return Err(Unanswered::Failed(format!("the old system's response may be incomplete: {warning}")));
        }
        if response["isPartial"] == true {
            return Err(Unanswered::Failed(format!("{} has sent a partial response", self.name())));
        }
        Ok(response["data"].take())
    }

    fn unanswered(&self, route: Route, error: &ClientError) -> Unanswered {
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
        if self.is_old {
            refusal::classify(route, status, &causes, reason)
        } else if refusal::is_invalid_request(status) {
            Unanswered::Rejected(causes)
        } else {
            Unanswered::Failed(reason)
        }
    }

    fn name(&self) -> &'static str {
        if self.is_old { "the old system" } else { "Pharos" }
    }
}

fn range_form(times: TimeRange, step_ms: i64) -> Form {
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

/// Returns the value of a series at one time.
pub(super) fn number_at(matrix: &Matrix, at: TimestampMs, labels: &LabelSet) -> Option<f64> {
    number(matrix.get(&at)?.get(labels)?)
}

/// Returns the time and the labels of each point, in the order of time.
pub(super) fn points(matrix: &Matrix) -> impl Iterator<Item = (TimestampMs, &LabelSet)> {
    matrix.iter().flat_map(|(at, vector)| vector.keys().map(move |labels| (*at, labels)))
}

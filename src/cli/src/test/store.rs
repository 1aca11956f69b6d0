//! An in-memory store for the series of one test, queried through the full query engine.

use std::collections::HashMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use pharos_model::clock::SystemClock;
use pharos_model::number::format_g;
use pharos_model::vector::Point;
use pharos_model::{LabelSet, TenantId, TimestampMs};
use pharos_node::elements;
use pharos_query::memory_source::{MemorySample, MemorySource};
use pharos_query::{Engine, EngineOptions, QueryError, QueryOptions, Value};
use pharos_rules::store::{NewSample, RejectedSample, RuleInput, Store};

#[derive(Debug)]
pub(super) struct MemoryStore {
    series: MemorySource,
    engine: Engine,
    newest: Mutex<HashMap<LabelSet, (TimestampMs, Point)>>,
}

impl MemoryStore {
    pub(super) fn new(options: EngineOptions) -> Result<Self, QueryError> {
        let series = MemorySource::new(1);
        let engine = Engine::new(Arc::new(series.clone()), options, Arc::new(SystemClock::default()))?;
        Ok(Self { series, engine, newest: Mutex::default() })
    }

    pub(super) async fn value(&self, expression: &str, at: TimestampMs) -> Result<Value, QueryError> {
        let outcome = self.engine.instant(&TenantId::anonymous(), expression, at, QueryOptions::default()).await?;
        Ok(outcome.value)
    }
}

impl Store for MemoryStore {
    fn query<'a>(&'a self, expression: &'a str, at: TimestampMs) -> BoxFuture<'a, Result<RuleInput, String>> {
        Box::pin(async move {
            let value = self.value(expression, at).await.map_err(|error| error.to_string())?;
            Ok(RuleInput { elements: elements(value)?, ..RuleInput::default() })
        })
    }

    fn write(&self, samples: Vec<NewSample>) -> BoxFuture<'_, Result<Vec<RejectedSample>, String>> {
        Box::pin(async move {
            let mut rejected = Vec::new();
            let mut newest = self.newest.lock();
            for (index, NewSample { labels, ts, point }) in samples.into_iter().enumerate() {
                if let Point::Histogram(histogram) = &point
                    && let Err(error) = histogram.validate()
                {
                    rejected.push(RejectedSample { position: index, reason: error.to_string() });
                    continue;
                }
                if let Some(reason) = newest.get(&labels).and_then(|newest| conflict(newest, ts, &point)) {
                    rejected.push(RejectedSample { position: index, reason });
                    continue;
                }
                let stored = match &point {
                    Point::Float(value) => (*value).into(),
                    Point::Histogram(histogram) => Arc::clone(histogram).into(),
                };
                self.series.append_points(&labels, [MemorySample { ts, start_ts: 0, point: stored }]);
                newest.insert(labels, (ts, point));
            }
            Ok(rejected)
        })
    }
}

/// Returns the reason why a sample cannot be appended after the newest sample of its series, if any. An exact duplicate
/// is allowed.
fn conflict((newest, existing): &(TimestampMs, Point), ts: TimestampMs, point: &Point) -> Option<String> {
    if ts < *newest {
        return Some("out of order sample".to_owned());
    }
    if ts > *newest || existing == point {
        return None;
    }
    let existing = match existing {
        Point::Float(value) => format_g(*value),
        Point::Histogram(_) => "is a histogram".to_owned(),
    };
    let new = format_g(point.float());
    Some(format!("duplicate sample for timestamp {ts}; overrides not allowed: existing {existing}, new value {new}"))
}

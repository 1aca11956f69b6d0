//! The port to the series that rules read and write.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use pharos_model::sample::stale_nan;
use pharos_model::vector::{Element, Point};
use pharos_model::{LabelSet, Matcher, TimeRange, TimestampMs};

use super::group::Group;

/// The series that rules read and write.
#[async_trait]
pub trait Store: fmt::Debug + Send + Sync {
    /// Evaluates an expression over everything that was written before the call, or fails. A scalar is an element without labels.
    async fn query(&self, expression: &str, at: TimestampMs) -> Result<Vec<Element>, String>;

    /// The same series for rules that read nothing of each other, which may read once what they have in common. Everything that was written
    /// before the call is there; what comes later need not be. `None` where nothing is gained by it.
    fn together(&self) -> Option<Box<dyn Store>> {
        None
    }

    /// The same series for the rules of a group, where it matters whose queries they are, or something can be prepared for them.
    fn of_group(&self, _file: &str, _group: &Group) -> Option<Arc<dyn Store>> {
        None
    }

    /// Returns once queries see the samples, with those that were refused. After an error some may be there.
    async fn write(&self, samples: Vec<NewSample>) -> Result<Vec<RejectedSample>, String>;

    /// The newest samples of series that have not ended. A store that begins empty has none from before.
    async fn newest(&self, _: Vec<Matcher>, _: TimeRange) -> Result<Vec<NewSample>, String> {
        Ok(Vec::new())
    }

    /// Ends series at a time. One that has gone on since then does not end.
    async fn end(&self, series: Vec<LabelSet>, ts: TimestampMs) -> Result<(), String> {
        self.write(markers(series, ts)).await.map(drop)
    }
}

/// What ends series at a time.
pub fn markers(series: Vec<LabelSet>, ts: TimestampMs) -> Vec<NewSample> {
    series.into_iter().map(|labels| NewSample { labels, ts, point: Point::Float(stale_nan()) }).collect()
}

#[derive(Clone, Debug, PartialEq)]
pub struct NewSample {
    pub labels: LabelSet,
    pub ts: TimestampMs,
    pub point: Point,
}

/// A sample that was not written, by its position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RejectedSample {
    pub position: usize,
    /// In Prometheus' words.
    pub reason: String,
}

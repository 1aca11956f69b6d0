//! The port through which rules learn that a target only seems to be down, because this node lacks the memory or the CPU
//! to scrape it.

use std::fmt;

use futures::future::BoxFuture;
use pharos_model::TimestampMs;

use super::target::Target;

/// Successive scrapes of a target that this node has failed for lack of memory or CPU.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Starvation {
    /// The time of the first of them.
    pub since_ms: TimestampMs,
    /// When a scrape that was not starved followed them.
    pub until_ms: Option<TimestampMs>,
}

/// It is implemented by a node, which tells its peers, and by the tests.
pub trait StarvationListener: fmt::Debug + Send + Sync {
    /// Is called for the first of successive failures. That scrape is stored only afterwards, so that no rule reads its `up`
    /// without knowing the cause. The call must therefore return within seconds.
    fn starved<'a>(&'a self, target: &'a Target, since_ms: TimestampMs) -> BoxFuture<'a, ()>;
}

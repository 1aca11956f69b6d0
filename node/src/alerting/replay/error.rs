//! The errors that a client of a backtest or backfill sees.

use pharos_rules::replay::ReplayError;
use pharos_write::tenant_limits::LimitError;

/// The reason why a backtest has no result, or why a backfill was not started.
#[derive(Debug, thiserror::Error)]
pub enum ReplayRefused {
    #[error("{0}")]
    Invalid(String),
    #[error(transparent)]
    Limit(#[from] LimitError),
    #[error("{0}")]
    Busy(String),
    #[error("the backtest did not finish within {minutes} minutes: use a shorter range or fewer rules")]
    Timeout { minutes: u64 },
    #[error(transparent)]
    Replay(#[from] ReplayError),
}

//! When an emergency evaluation runs a group between its slots: while it catches up, and when the timer of an alert that it
//! has found in this way runs out.

use pharos_model::TimestampMs;

use crate::alert::AlertState;
use crate::group::{Group, Rule};
use crate::state::GroupState;

/// The shortest time between an extra evaluation and the evaluation before it.
pub const EXTRA_EVALUATION_PAUSE_MS: i64 = 5_000;

/// Returns the time of the next extra evaluation of a group that was last evaluated at `last`.
pub(super) fn next(
    group: &Group,
    state: &GroupState,
    last: TimestampMs,
    catches_up_until: TimestampMs,
) -> Option<TimestampMs> {
    let earliest = last + EXTRA_EVALUATION_PAUSE_MS;
    if earliest <= catches_up_until {
        return Some(earliest);
    }
    let deadlines = group.rules.iter().zip(&state.rules).filter_map(|(rule, state)| {
        let Rule::Alerting(rule) = rule else { return None };
        let pending = state.alerts.values().filter(|alert| alert.state == AlertState::Pending);
        let early = pending.filter(|alert| alert.active_at <= catches_up_until);
        early.map(|alert| alert.active_at.saturating_add(rule.hold_ms)).filter(|at| *at > last).min()
    });
    deadlines.min().map(|at| at.max(earliest))
}

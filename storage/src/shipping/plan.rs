//! Decides when a segment or a base is shipped. Uses no clock and no I/O.

use std::time::Duration;

use pharos_model::backoff::Backoff;

/// The maximum size of a segment. A backlog of this size is shipped without waiting for the interval.
pub(super) const SEGMENT_BYTES_MAX: usize = 4 << 20;
/// The backlog that is shipped early when the node is short of buffer space.
const PRESSED_BYTES_MIN: usize = 256 << 10;
/// The age at which a chain is replaced. By then the default block has been sealed, and the segments are about twice as
/// large as a new base.
pub(super) const CHAIN_AGE_MAX: Duration = Duration::from_secs(2 * 3600);

/// The pauses between failed attempts.
pub(super) const RETRY: Backoff = Backoff::doubling(Duration::from_secs(1), Duration::from_secs(30));

/// The commands that are applied and not shipped.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Backlog {
    pub bytes: usize,
    pub age: Duration,
    /// Whether a caller is waiting for one of the commands.
    pub is_awaited: bool,
    /// Whether the node is short of buffer space.
    pub is_pressed: bool,
}

pub(super) fn is_segment_due(backlog: Backlog, interval: Duration) -> bool {
    let bytes_max = if backlog.is_pressed { PRESSED_BYTES_MIN } else { SEGMENT_BYTES_MAX };
    backlog.bytes > 0 && (backlog.is_awaited || backlog.age >= interval || backlog.bytes >= bytes_max)
}

/// Returns whether a chain should be replaced. A chain without segments would be replaced by the same bytes.
pub(super) fn is_renewal_due(age: Duration, has_segments: bool) -> bool {
    has_segments && age >= CHAIN_AGE_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backlog_is_shipped_when_it_is_old_large_or_awaited() {
        let interval = Duration::from_secs(120);
        let small = Backlog { bytes: 1, age: Duration::from_secs(119), ..Backlog::default() };
        for (backlog, is_due) in [
            (small, false),
            (Backlog { age: interval, ..small }, true),
            (Backlog { bytes: 0, age: interval, ..small }, false),
            (Backlog { is_awaited: true, ..small }, true),
            (Backlog { bytes: SEGMENT_BYTES_MAX, ..small }, true),
            (Backlog { bytes: PRESSED_BYTES_MIN, ..small }, false),
            (Backlog { bytes: PRESSED_BYTES_MIN, is_pressed: true, ..small }, true),
            (Backlog { is_pressed: true, ..small }, false),
        ] {
            assert_eq!(is_segment_due(backlog, interval), is_due, "{backlog:?}");
        }
    }

    #[test]
    fn the_pause_between_retries_doubles_up_to_a_limit() {
        assert_eq!([1, 2, 3, 6, u32::MAX].map(|failures| RETRY.delay(failures).as_secs()), [1, 2, 4, 30, 30]);
    }
}

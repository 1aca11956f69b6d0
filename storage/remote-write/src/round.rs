//! Decides what the sender does next for one destination and partition: wait, send the current round (time range of
//! samples), or commit the start of a new round.

use pharos_model::TimestampMs;

use crate::position::{Change, Position};

/// The sender's next action for one destination and partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// There is nothing new to send.
    Wait,
    /// The samples of the current time range must be sent or resent.
    Send,
    /// This change to the sending progress must be committed to the Raft log before anything is sent.
    Write(Change),
}

/// The inputs to `next_step` that are local to this node and are not recorded in the Raft log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartitionProgress {
    /// The number of the last round (time range of samples) that this node has sent completely.
    pub sent_round: Option<u64>,
    /// The timestamp of the newest sample.
    pub newest_ms: Option<TimestampMs>,
    /// The time up to which all samples are expected to have arrived.
    pub settled_ms: TimestampMs,
    /// The longest time range of samples to send at once, in milliseconds.
    pub step_ms: i64,
}

pub(crate) fn next_step(position: Option<&Position>, seen: PartitionProgress) -> Step {
    let Some(position) = position else { return Step::Write(Change::Begin { watermark_ms: seen.settled_ms }) };
    if !position.is_empty() && seen.sent_round != Some(position.round) {
        return Step::Send;
    }
    let has_newer = seen.newest_ms.is_some_and(|newest_ms| newest_ms > position.watermark_ms);
    let watermark_ms = match has_newer {
        true => seen.settled_ms.min(position.watermark_ms.saturating_add(seen.step_ms)).max(position.watermark_ms),
        false => position.watermark_ms,
    };
    // Commit that a time range was sent even if nothing new has arrived, because the next leader would otherwise resend
    // it.
    let is_committed = position.is_empty() && position.behind.is_empty() && watermark_ms == position.watermark_ms;
    if is_committed { Step::Wait } else { Step::Write(Change::Next { sent_round: position.round, watermark_ms }) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::position::Behind;

    #[test]
    fn rounds_follow_one_another_while_samples_come() {
        let none = Behind::default;
        let some = || {
            let mut behind = Behind::default();
            behind.add(b"x", 5);
            behind
        };
        let next = |sent_round, watermark_ms| Step::Write(Change::Next { sent_round, watermark_ms });
        for (sent_ms, watermark_ms, resend, behind, sent_round, newest_ms, expected) in [
            // No time range is being sent.
            (100, 100, none(), none(), None, None, Step::Wait),
            (100, 100, none(), none(), None, Some(100), Step::Wait),
            (100, 100, none(), none(), None, Some(101), next(7, 150)),
            (100, 100, none(), some(), None, Some(100), next(7, 100)),
            // Samples with future timestamps must wait.
            (200, 200, none(), none(), None, Some(900), Step::Wait),
            // A time range is committed but has not been sent completely.
            (100, 150, none(), none(), None, Some(900), Step::Send),
            (100, 100, some(), none(), None, Some(900), Step::Send),
            (100, 150, none(), none(), Some(6), Some(900), Step::Send),
            // The current time range has been sent completely.
            (100, 120, none(), none(), Some(7), Some(110), next(7, 120)),
            (100, 120, none(), none(), Some(7), Some(900), next(7, 170)),
        ] {
            let position = Position { round: 7, sent_ms, watermark_ms, resend, behind };
            let seen = PartitionProgress { sent_round, newest_ms, settled_ms: 190, step_ms: 50 };
            assert_eq!(next_step(Some(&position), seen), expected, "{position:?} {seen:?}");
        }
        let seen = PartitionProgress { sent_round: None, newest_ms: Some(900), settled_ms: 190, step_ms: 50 };
        assert_eq!(next_step(None, seen), Step::Write(Change::Begin { watermark_ms: 190 }));
    }
}

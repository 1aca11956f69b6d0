//! Adds the recorded commands to the current chain.

use super::{Chain, ShipError, Shipper, Work};
use crate::read::run_blocking;
use crate::record::is_drop_covered;
use crate::shipping::encoding::{encode, put_commands};
use crate::shipping::names::{ObjectKind, ObjectName};
use crate::shipping::plan::SEGMENT_BYTES_MAX;

/// A segment that is to be written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Segment {
    name: ObjectName,
    /// The position after its last command.
    end: u64,
    /// The monotonic time up to which the chain is complete with this segment.
    caught_up_ms: i64,
}

impl Shipper {
    /// Ships all commands that have been applied. Stops early if they are no longer recorded, in which case the next
    /// step starts a new chain.
    pub(super) async fn ship_segments(&self, work: &mut Work) -> Result<(), ShipError> {
        let Some(chain) = &mut work.chain else { return Ok(()) };
        let recorder = self.partition.recorder();
        let (started_ms, end) = (self.context.monotonic_ms(), recorder.end());
        while chain.position < end {
            let until = chain.unconfirmed.map_or(end, |segment| segment.end);
            let Some(commands) = recorder.read(chain.position, until, SEGMENT_BYTES_MAX) else { break };
            let segment_end = chain.position + commands.len() as u64;
            let caught_up_ms = if segment_end == end { started_ms } else { self.progress.borrow().caught_up_ms };
            let segment = chain.unconfirmed.unwrap_or_else(|| self.next_segment(chain, segment_end, caught_up_ms));
            if commands.iter().any(|command| is_drop_covered(command)) {
                self.publish_manifests().await?;
            }
            let key = segment.name.key(self.id());
            let object = run_blocking(move || Ok(encode(&key, |out| put_commands(out, &commands)))).await?;
            chain.unconfirmed = Some(segment);
            self.put(segment.name, object).await?;
            *chain =
                Chain { last: segment.name, position: segment.end, has_segments: true, unconfirmed: None, ..*chain };
            recorder.discard_before(segment.end);
            self.record_shipped(segment.end, segment.caught_up_ms);
        }
        Ok(())
    }

    fn next_segment(&self, chain: &Chain, end: u64, caught_up_ms: i64) -> Segment {
        let until_ms = self.context.clock.now_ms() - (self.context.monotonic_ms() - caught_up_ms);
        let name = ObjectName { number: chain.last.number + 1, until_ms, kind: ObjectKind::Segment, ..chain.last };
        Segment { name, end, caught_up_ms }
    }
}

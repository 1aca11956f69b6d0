//! Adds the recorded commands to the current chain.

use std::collections::BTreeSet;

use bytes::Bytes;
use pharos_watch::Latest;

use super::{Chain, ShipError, Shipper, Work};
use crate::read::run_blocking;
use crate::record::tenant_of_drop;
use crate::shipping::encoding::{ManifestVersions, encode_with, put_commands};
use crate::shipping::ledger::KnownChains;
use crate::shipping::names::{ObjectKind, ObjectName};
use crate::shipping::plan::SEGMENT_BYTES_MAX;

/// A segment that is to be written.
#[derive(Clone, Debug)]
pub(super) struct Segment {
    name: ObjectName,
    /// The position after its last command.
    end: u64,
    /// The monotonic time up to which the chain is complete with this segment.
    caught_up_ms: i64,
    versions: Option<ManifestVersions>,
}

impl Shipper {
    /// Ships all commands that have been applied. Stops early if they are no longer recorded, in which case the next
    /// step starts a new chain.
    pub(super) async fn ship_segments(&self, work: &mut Work) -> Result<(), ShipError> {
        let Some(chain) = &mut work.chain else { return Ok(()) };
        let recorder = self.partition.recorder();
        let started_ms = self.context.monotonic_ms();
        let end = recorder.end();

        while chain.position < end {
            let until = chain.unconfirmed.as_ref().map_or(end, |segment| segment.end);
            let Some(commands) = recorder.read(chain.position, until, SEGMENT_BYTES_MAX) else { break };
            let segment_end = chain.position + commands.len() as u64;
            let caught_up_ms =
                if segment_end == end { started_ms } else { self.progress.peek(|progress| progress.caught_up_ms) };

            let segment = match chain.unconfirmed.clone() {
                Some(segment) => segment,
                None => {
                    let versions = self.publish_for_drops(&commands).await?;
                    let segment = Segment { versions, ..self.next_segment(chain, segment_end, caught_up_ms) };
                    chain.unconfirmed = Some(segment.clone());
                    segment
                }
            };

            let key = segment.name.key(self.id());
            let versions = segment.versions.clone();
            let encoding = move || Ok(encode_with(&key, versions.as_ref(), |out| put_commands(out, &commands)));
            let object = run_blocking(encoding).await?;

            self.record(&KnownChains::up_to(segment.name)).await?;
            self.put(segment.name, object).await?;

            *chain =
                Chain { last: segment.name, position: segment.end, has_segments: true, unconfirmed: None, ..*chain };
            recorder.discard_before(segment.end);
            self.record_shipped(segment.end, segment.caught_up_ms);
        }
        Ok(())
    }

    /// Publishes the manifests if a command drops samples, and returns the versions of the tenants concerned.
    async fn publish_for_drops(&self, commands: &[Bytes]) -> Result<Option<ManifestVersions>, ShipError> {
        let tenants: BTreeSet<_> = commands.iter().filter_map(|command| tenant_of_drop(command)).collect();
        if tenants.is_empty() {
            return Ok(None);
        }
        let versions = self.publish_manifests().await?;
        Ok(Some(versions.into_iter().filter(|(tenant, _)| tenants.contains(tenant)).collect()))
    }

    fn next_segment(&self, chain: &Chain, end: u64, caught_up_ms: i64) -> Segment {
        let until_ms = self.context.clock.now_ms() - (self.context.monotonic_ms() - caught_up_ms);
        let name = ObjectName { number: chain.last.number + 1, until_ms, kind: ObjectKind::Segment, ..chain.last };
        Segment { name, end, caught_up_ms, versions: None }
    }
}

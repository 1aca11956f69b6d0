//! Starts a chain by uploading a Raft snapshot of the partition.

use std::sync::Arc;

use bytes::{Buf, Bytes};

use super::{Chain, ShipError, Shipper, Work};
use crate::partition::Export;
use crate::read::run_blocking;
use crate::shipping::encoding::{ManifestVersions, PAYLOAD_BYTES_MAX, encode_with};
use crate::shipping::ledger::KnownChains;
use crate::shipping::names::{ChainId, ObjectKind, ObjectName};

impl Shipper {
    /// Writes a new chain, which makes all earlier ones garbage.
    pub(super) async fn ship_base(&self, work: &mut Work) -> Result<(), ShipError> {
        let takeovers = self.catalog.bucket().takeovers();
        // This precedes the confirmation of the leadership, so it is no chain of a later leader.
        let newest_known = self.leadership.ledger(self.id()).newest();
        let predecessors = self.list_predecessors().await?;
        // An attempt that cannot write must neither copy the heads nor fill the ledger.
        self.catalog.bucket().ensure_matched().await?;
        // Without this, attempts that keep failing halfway would fill the store.
        let mut abandoned = predecessors.abandoned_by(self.owner);
        while !abandoned.objects().is_empty() && self.delete_some(&mut abandoned).await.is_ok() {}

        let started = self.context.clock.monotonic();
        let caught_up_ms = self.context.monotonic_ms();
        let until_ms = self.context.clock.now_ms();
        let newest = predecessors.newest_chain().max(newest_known).max(work.last_started);
        let chain = ChainId::after(newest, self.owner, until_ms);
        work.last_started = Some(chain);

        let budget = Arc::clone(&self.context.budget);
        let (export, position) = self.look(move |partition| partition.export_and_record(&budget)).await?;
        if work.chain.is_none() {
            self.partition.recorder().discard_before(position);
        }
        let versions = self.publish_manifests().await?;
        let first = ObjectName { chain, number: 0, until_ms, kind: ObjectKind::Part };
        let (last, object) = self.put_parts(export, first, versions).await?;
        self.record(&KnownChains::up_to(last)).await?;

        // The write below may take effect even if it fails, and a replay would then ignore the previous chain.
        work.chain = None;
        self.put(last, object).await?;
        work.chain = Some(Chain { last, position, started, has_segments: false, takeovers, unconfirmed: None });
        work.garbage = predecessors;
        self.partition.recorder().discard_before(position);
        self.record_shipped(position, caught_up_ms);
        Ok(())
    }

    /// Writes all of a snapshot except its last object, and returns that.
    async fn put_parts(
        &self,
        export: Export,
        mut name: ObjectName,
        versions: ManifestVersions,
    ) -> Result<(ObjectName, Bytes), ShipError> {
        let mut pieces = Pieces { export, next: 0, rest: Bytes::new() };
        let partition = self.id();
        loop {
            let versions = versions.clone();
            let encoding = move || {
                let payload = pieces.take(PAYLOAD_BYTES_MAX);
                let kind = if payload.len() < PAYLOAD_BYTES_MAX { ObjectKind::Base } else { ObjectKind::Part };
                let name = ObjectName { kind, ..name };
                let versions = (kind == ObjectKind::Base).then_some(&versions);
                Ok((pieces, name, encode_with(&name.key(partition), versions, |out| out.extend_from_slice(&payload))))
            };

            let object;
            (pieces, name, object) = run_blocking(encoding).await?;
            if let Some(damage) = pieces.export.damage() {
                return Err(ShipError::Damaged(damage));
            }

            if name.kind == ObjectKind::Base {
                return Ok((name, object));
            }
            self.put(name, object).await?;
            name.number += 1;
        }
    }
}

/// Reads the pieces of a snapshot as one stream of bytes.
struct Pieces {
    export: Export,
    next: usize,
    /// The unread part of the previous piece.
    rest: Bytes,
}

impl Pieces {
    /// Returns the next `bytes_max` bytes, or fewer at the end of the snapshot.
    fn take(&mut self, bytes_max: usize) -> Vec<u8> {
        let mut out = Vec::new();
        while out.len() < bytes_max {
            if self.rest.is_empty() {
                let Some(piece) = self.export.piece(self.next) else { break };
                (self.rest, self.next) = (piece, self.next + 1);
            }
            let len = self.rest.len().min(bytes_max - out.len());
            out.extend_from_slice(&self.rest[..len]);
            self.rest.advance(len);
        }
        out
    }
}

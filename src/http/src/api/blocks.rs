//! `status/tsdb/blocks`: lists the sealed blocks. A block has one data file in each partition, but is listed once.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_model::TimestampMs;
use pharos_node::App;
use pharos_storage::manifest::FileEntry;
use serde_json::{Value, json};

use super::super::error::ApiError;
use super::success;
use crate::authorization::Authorized;

pub(crate) async fn blocks(State(app): State<Arc<App>>, authorized: Authorized) -> Result<Response, ApiError> {
    let manifests = app.node.manifests(&authorized.tenant()?).await?;
    let files = manifests.iter().flat_map(|manifest| &manifest.files);
    Ok(success(&json!({"blocks": blocks_of(files)})))
}

#[derive(Default)]
struct Block {
    series: u64,
    samples: u64,
    files: u64,
    /// The size of the data files and their indexes.
    bytes: u64,
    level: u8,
}

fn blocks_of<'a>(files: impl Iterator<Item = &'a FileEntry>) -> Vec<Value> {
    let mut blocks: BTreeMap<(TimestampMs, TimestampMs), Block> = BTreeMap::new();
    for file in files {
        // The span of an imported file covers only its last sample, so `min_ts` may be earlier.
        let block = blocks.entry((file.start_ms.min(file.min_ts), file.end_ms)).or_default();
        block.series += file.rows;
        block.samples += file.samples;
        block.files += 1;
        block.bytes += file.bytes + file.index_bytes;
        block.level = block.level.max(file.level);
    }

    let shown = |((start_ms, end_ms), block): ((TimestampMs, TimestampMs), Block)| {
        let ulid = ulid(start_ms, end_ms);
        json!({
            "ulid": ulid,
            "minTime": start_ms,
            "maxTime": end_ms,
            "stats": {
                "numSamples": block.samples,
                "numSeries": block.series,
                "numFiles": block.files,
                "numBytes": block.bytes,
            },
            "compaction": {"level": block.level + 1, "sources": [ulid]},
            "version": 1,
        })
    };
    blocks.into_iter().map(shown).collect()
}

/// Returns a stable, unique name for a block in the form of a ULID, whose first part is a time.
fn ulid(start_ms: TimestampMs, end_ms: TimestampMs) -> String {
    const DIGITS: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";
    let bits = |ms: TimestampMs| u128::from(ms.max(0) as u64 & ((1 << 48) - 1));
    let number = bits(end_ms) << 80 | bits(start_ms);
    (0..26).rev().map(|digit| char::from(DIGITS[(number >> (5 * digit)) as usize & 31])).collect()
}

#[cfg(test)]
mod tests {
    use pharos_storage::manifest::WriterTerm;

    use super::*;

    #[test]
    fn files_of_the_same_time_are_one_block() {
        let file = |start_ms: TimestampMs, samples| FileEntry {
            key: String::new(),
            start_ms,
            end_ms: start_ms + 7_200_000,
            min_ts: start_ms,
            max_ts: start_ms,
            level: 0,
            rows: 2,
            samples,
            bytes: 30,
            index_bytes: 4,
            crc: 0,
            owner: WriterTerm { node: 1, term: 1 },
            read_at_version: 0,
            resolution_ms: 0,
        };
        let start = 1_700_006_400_000;
        let blocks = blocks_of([file(start, 5), file(0, 1), file(start, 6)].iter());
        assert_eq!(blocks.len(), 2);
        assert_eq!((&blocks[1]["minTime"], &blocks[1]["maxTime"]), (&json!(start), &json!(start + 7_200_000)));
        assert_eq!(blocks[1]["stats"], json!({"numSamples": 11, "numSeries": 4, "numFiles": 2, "numBytes": 68}));
        assert_ne!(blocks[0]["ulid"], blocks[1]["ulid"]);
    }

    #[test]
    fn a_ulid_begins_with_its_time() {
        assert_eq!(ulid(0, 1_469_918_176_385), "01ARYZ6S410000000000000000");
    }
}

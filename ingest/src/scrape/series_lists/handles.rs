//! Encodes a set of series handles as runs, because the series of a target mostly have consecutive handles.

use bytes::Bytes;
use pharos_append::SeriesHandle;
use pharos_model::binary::{Malformed, Reader, put_varint, require};

/// Maximum number of handles in a list, so that a damaged run cannot exhaust the memory.
const HANDLES_MAX: u64 = 1 << 24;

pub(super) fn encode(mut handles: Vec<SeriesHandle>) -> Bytes {
    handles.sort_unstable_by_key(|handle| handle.0);
    handles.dedup();
    let mut out = Vec::new();
    let mut last = 0;
    for run in handles.chunk_by(|a, b| a.0 + 1 == b.0) {
        let further = run.len() as u64 - 1;
        put_varint(&mut out, run[0].0 - last);
        put_varint(&mut out, further);
        last = run[0].0 + further;
    }
    out.into()
}

pub(super) fn decode(bytes: &[u8]) -> Result<Vec<SeriesHandle>, Malformed> {
    let mut reader = Reader::new(bytes);
    let mut handles = Vec::new();
    let mut last = 0u64;
    while !reader.is_empty() {
        let first = last.checked_add(reader.varint("distance")?).ok_or(Malformed("distance"))?;
        let further = reader.varint("length")?;
        require(further < HANDLES_MAX - handles.len() as u64, "length")?;
        last = first.checked_add(further).ok_or(Malformed("length"))?;
        handles.extend((first..=last).map(SeriesHandle));
    }
    Ok(handles)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handles_come_back_sorted_and_distinct() {
        let encoded = encode([7, u64::MAX, 0, 6, 7, 1 << 48, 5].map(SeriesHandle).to_vec());
        assert_eq!(decode(&encoded).unwrap(), [0, 5, 6, 7, 1 << 48, u64::MAX].map(SeriesHandle));
        assert_eq!(encode((100..10_000).map(SeriesHandle).collect()).len(), 3);
    }

    #[test]
    fn a_truncated_or_endless_run_is_an_error() {
        assert!(decode(&[1]).is_err());
        assert!(decode(&[1, 0xff, 0xff, 0xff, 0xff, 0x0f]).is_err());
    }
}

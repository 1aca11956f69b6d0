//! The contents of shipped objects: a magic number, a payload and a checksum.

use bytes::Bytes;
use pharos_model::binary::{Malformed, Reader, put_prefixed};

use crate::object::UPLOAD_PART_BYTES;

const MAGIC: &[u8; 8] = b"PHSHIP01";
const CHECKSUM_BYTES: usize = 4;

/// The largest payload that is written in a single request, so that a crash leaves no unfinished upload behind.
pub(super) const PAYLOAD_BYTES_MAX: usize = UPLOAD_PART_BYTES - MAGIC.len() - CHECKSUM_BYTES;

/// Encodes the object with this key. `fill` appends the payload.
pub(super) fn encode(key: &str, fill: impl FnOnce(&mut Vec<u8>)) -> Bytes {
    let mut out = MAGIC.to_vec();
    fill(&mut out);
    let checksum = checksum(key, &out);
    out.extend_from_slice(&checksum.to_le_bytes());
    out.into()
}

/// Verifies the object with this key and returns its payload.
pub(super) fn decode(key: &str, object: &Bytes) -> Result<Bytes, Malformed> {
    let (checked, expected) =
        object.split_last_chunk::<CHECKSUM_BYTES>().ok_or(Malformed("object: it is truncated"))?;
    if checksum(key, checked) != u32::from_le_bytes(*expected) {
        return Err(Malformed("object: its checksum does not match"));
    }
    checked.strip_prefix(MAGIC).map(|payload| object.slice_ref(payload)).ok_or(Malformed("magic number"))
}

/// The checksum includes the key, because a command that is applied to another chain's base changes the wrong series.
fn checksum(key: &str, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key.as_bytes());
    hasher.update(bytes);
    hasher.finalize()
}

/// Appends the payload of a segment.
pub(super) fn put_commands(out: &mut Vec<u8>, commands: &[Bytes]) {
    commands.iter().for_each(|command| put_prefixed(out, command));
}

/// Returns the commands in the payload of a segment.
pub(super) fn commands(payload: &[u8]) -> Result<Vec<&[u8]>, Malformed> {
    let mut reader = Reader::new(payload);
    std::iter::from_fn(|| (!reader.is_empty()).then(|| reader.prefixed("command"))).collect()
}

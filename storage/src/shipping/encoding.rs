//! The contents of shipped objects: a magic number, a payload and a checksum.

use std::collections::BTreeMap;

use bytes::Bytes;
use pharos_model::TenantId;
use pharos_model::binary::{Malformed, Reader, put_prefixed, put_varint};

use crate::object::UPLOAD_PART_BYTES;

const MAGIC: &[u8; 8] = b"PHSHIP01";
/// The magic number of an object that has [`ManifestVersions`] before its payload.
const MAGIC_2: &[u8; 8] = b"PHSHIP02";
const CHECKSUM_BYTES: usize = 4;

/// The largest payload that is written in a single request, so that a crash leaves no unfinished upload behind.
pub(super) const PAYLOAD_BYTES_MAX: usize = UPLOAD_PART_BYTES - MAGIC.len() - CHECKSUM_BYTES;

/// For each tenant, a version of its manifest that has all samples which the heads have dropped.
pub(super) type ManifestVersions = BTreeMap<TenantId, u64>;

/// Encodes the object with this key. `fill` appends the payload.
pub(super) fn encode(key: &str, fill: impl FnOnce(&mut Vec<u8>)) -> Bytes {
    encode_with(key, None, fill)
}

/// Encodes an object, in format 2 if it has versions.
pub(super) fn encode_with(key: &str, versions: Option<&ManifestVersions>, fill: impl FnOnce(&mut Vec<u8>)) -> Bytes {
    let mut out = if versions.is_some() { MAGIC_2.to_vec() } else { MAGIC.to_vec() };
    if let Some(versions) = versions {
        put_varint(&mut out, versions.len() as u64);
        for (tenant, version) in versions {
            put_prefixed(&mut out, tenant.as_str().as_bytes());
            put_varint(&mut out, *version);
        }
    }
    fill(&mut out);
    let checksum = checksum(key, &out);
    out.extend_from_slice(&checksum.to_le_bytes());
    out.into()
}

/// Verifies the object with this key and returns its payload.
pub(crate) fn decode(key: &str, object: &Bytes) -> Result<Bytes, Malformed> {
    decode_with(key, object).map(|(_, payload)| payload)
}

/// Verifies an object, and returns its versions if it has format 2, and its payload.
pub(super) fn decode_with(key: &str, object: &Bytes) -> Result<(Option<ManifestVersions>, Bytes), Malformed> {
    let (checked, expected) =
        object.split_last_chunk::<CHECKSUM_BYTES>().ok_or(Malformed("object: it is truncated"))?;
    if checksum(key, checked) != u32::from_le_bytes(*expected) {
        return Err(Malformed("object: its checksum does not match"));
    }
    let mut reader = Reader::new(checked);
    let versions = match &reader.array::<8>("magic number")? {
        MAGIC => None,
        MAGIC_2 => Some(decode_versions(&mut reader)?),
        _ => return Err(Malformed("magic number")),
    };
    Ok((versions, object.slice_ref(reader.rest())))
}

fn decode_versions(reader: &mut Reader<'_>) -> Result<ManifestVersions, Malformed> {
    let mut versions = ManifestVersions::new();
    for _ in 0..reader.varint("count of tenants")? {
        let tenant = TenantId::new(reader.prefixed_str("tenant id")?).map_err(|_| Malformed("tenant id"))?;
        versions.insert(tenant, reader.varint("manifest version")?);
    }
    Ok(versions)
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

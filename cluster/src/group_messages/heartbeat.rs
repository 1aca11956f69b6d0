//! The message that carries the heartbeats of many groups.

use bytes::Bytes;
use pharos_model::binary::{Malformed, put_len32, put_varint};
use pharos_wal::entry::GroupId;

use super::{VERSION, check_version};

/// Says that the caller leads a group in `term`, and has committed its own entry at `index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Heartbeat {
    pub group: GroupId,
    pub term: u64,
    pub index: u64,
}

pub(crate) fn encode_heartbeats(heartbeats: &[Heartbeat]) -> Bytes {
    let mut out = vec![VERSION];
    put_len32(&mut out, heartbeats.len());
    for heartbeat in heartbeats {
        put_varint(&mut out, heartbeat.group.0.into());
        put_varint(&mut out, heartbeat.term);
        put_varint(&mut out, heartbeat.index);
    }
    Bytes::from(out)
}

pub(crate) fn decode_heartbeats(bytes: &[u8]) -> Result<Vec<Heartbeat>, Malformed> {
    let mut reader = check_version(bytes)?;
    let heartbeats = reader.list32(3, |reader| {
        let group = GroupId(reader.varint32("group")?);
        Ok(Heartbeat { group, term: reader.varint("term")?, index: reader.varint("index")? })
    })?;
    reader.end().map(|()| heartbeats)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_have_the_documented_layout() {
        let heartbeats = vec![Heartbeat { group: GroupId(7), term: 3, index: 300 }];
        let bytes = [1, 1, 0, 0, 0, 7, 3, 0xac, 2];
        assert_eq!(encode_heartbeats(&heartbeats), bytes[..]);
        assert_eq!(decode_heartbeats(&bytes), Ok(heartbeats));
        assert!((0..bytes.len()).all(|len| decode_heartbeats(&bytes[..len]).is_err()));
    }
}

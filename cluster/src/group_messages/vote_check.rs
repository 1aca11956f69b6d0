//! The messages with which nodes compare their votes to confirm read indexes.

use std::collections::BTreeSet;

use bytes::Bytes;
use pharos_model::NodeId;
use pharos_model::binary::{Malformed, put_len32, put_u64};
use pharos_wal::entry::GroupId;

use super::{VERSION, check_version, put_group, read_group};

/// A vote that the caller holds in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct VoteCheck {
    pub group: GroupId,
    pub leader: NodeId,
    pub term: u64,
}

/// The response to a [`VoteCheck`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum VoteChecked {
    Unconfirmed,
    /// The receiver has voted for the same leader in the same term.
    Same,
    /// The receiver is that leader, and is a quorum together with the caller.
    Leads {
        index: u64,
    },
    /// The receiver is that leader. The index holds if a quorum of each set of voters has the same vote.
    LeadsVoters {
        index: u64,
        voters: Vec<BTreeSet<NodeId>>,
    },
}

const UNCONFIRMED: u8 = 0;
const SAME: u8 = 1;
const LEADS: u8 = 2;
const LEADS_VOTERS: u8 = 3;

pub(crate) fn encode_vote_checks(checks: &[VoteCheck]) -> Bytes {
    let mut out = vec![VERSION];
    put_len32(&mut out, checks.len());
    for check in checks {
        put_group(&mut out, check.group);
        put_u64(&mut out, check.leader.0);
        put_u64(&mut out, check.term);
    }
    Bytes::from(out)
}

pub(crate) fn decode_vote_checks(bytes: &[u8]) -> Result<Vec<VoteCheck>, Malformed> {
    let mut reader = check_version(bytes)?;
    let checks = reader.list32(20, |reader| {
        Ok(VoteCheck { group: read_group(reader)?, leader: NodeId(reader.u64("leader")?), term: reader.u64("term")? })
    })?;
    reader.end().map(|()| checks)
}

/// Encodes the responses in the order of the request.
pub(crate) fn encode_votes_checked(checked: impl ExactSizeIterator<Item = VoteChecked>) -> Bytes {
    let mut out = vec![VERSION];
    put_len32(&mut out, checked.len());

    for checked in checked {
        match checked {
            VoteChecked::Unconfirmed => out.push(UNCONFIRMED),
            VoteChecked::Same => out.push(SAME),
            VoteChecked::Leads { index } => {
                out.push(LEADS);
                put_u64(&mut out, index);
            }
            VoteChecked::LeadsVoters { index, voters } => {
                out.push(LEADS_VOTERS);
                put_u64(&mut out, index);
                put_len32(&mut out, voters.len());
                for set in voters {
                    put_len32(&mut out, set.len());
                    set.iter().for_each(|voter| put_u64(&mut out, voter.0));
                }
            }
        }
    }

    Bytes::from(out)
}

pub(crate) fn decode_votes_checked(bytes: &[u8]) -> Result<Vec<VoteChecked>, Malformed> {
    let mut reader = check_version(bytes)?;
    let checked = reader.list32(1, |reader| match reader.u8("response")? {
        UNCONFIRMED => Ok(VoteChecked::Unconfirmed),
        SAME => Ok(VoteChecked::Same),
        LEADS => Ok(VoteChecked::Leads { index: reader.u64("index")? }),
        LEADS_VOTERS => {
            let index = reader.u64("index")?;
            let sets = reader.list32(4, |reader| reader.list32(8, |reader| reader.u64("voter").map(NodeId)))?;
            Ok(VoteChecked::LeadsVoters { index, voters: sets.into_iter().map(BTreeSet::from_iter).collect() })
        }
        _ => Err(Malformed("response")),
    })?;
    reader.end().map(|()| checked)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_messages_have_the_documented_bytes_and_are_rejected_when_cut() {
        let check = VoteCheck { group: GroupId(7), leader: NodeId(2), term: 3 };
        let request = [1, 1, 0, 0, 0, 7, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0];
        assert_eq!(encode_vote_checks(&[check]), request[..]);
        assert_eq!(decode_vote_checks(&request), Ok(vec![check]));
        assert!((0..request.len()).all(|cut| decode_vote_checks(&request[..cut]).is_err()));

        let checked = vec![VoteChecked::Unconfirmed, VoteChecked::Leads { index: 9 }, VoteChecked::Same];
        let response = [1, 3, 0, 0, 0, 0, 2, 9, 0, 0, 0, 0, 0, 0, 0, 1];
        assert_eq!(encode_votes_checked(checked.iter().cloned()), response[..]);
        assert_eq!(decode_votes_checked(&response), Ok(checked));
        assert!((0..response.len()).all(|cut| decode_votes_checked(&response[..cut]).is_err()));

        let checked = vec![VoteChecked::LeadsVoters { index: 9, voters: vec![[NodeId(5)].into()] }];
        let response = [1, 1, 0, 0, 0, 3, 9, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0];
        assert_eq!(encode_votes_checked(checked.iter().cloned()), response[..]);
        assert_eq!(decode_votes_checked(&response), Ok(checked));
        assert!((0..response.len()).all(|cut| decode_votes_checked(&response[..cut]).is_err()));
    }
}

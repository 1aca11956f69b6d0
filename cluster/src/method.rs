//! The RPC method numbers of groups and members; see [`crate::service`].

use pharos_rpc::peers::Method;

pub(crate) const APPEND: Method = Method(1);
pub(crate) const VOTE: Method = Method(2);
/// Sends a Raft snapshot, as an upload.
pub(crate) const SNAPSHOT: Method = Method(3);
/// Confirms that the receiver's votes are still for the calling leader.
pub(crate) const CONFIRM: Method = Method(4);
pub(crate) const READ_INDEXES: Method = Method(5);
pub(crate) const PROPOSE: Method = Method(6);
/// Requests the receiver to start an election immediately, for a leadership transfer.
pub(crate) const ELECT: Method = Method(7);
/// Requests the report of the node and of the groups that it leads; see [`crate::member`].
pub(crate) const REPORT: Method = Method(8);
/// Executes a controller step for a group that the node leads, or for one of its replicas.
pub(crate) const STEP: Method = Method(9);
/// Returns the end of the Raft log of each replica, to choose the one from which a lost partition is restarted.
pub(crate) const LOG_ENDS: Method = Method(12);
/// Reads the node's clock.
pub(crate) const TIME: Method = Method(10);
/// Measures the round trip to the node, and requests its view of its links; see [`crate::links`].
pub(crate) const PROBE_LINK: Method = Method(13);
/// Compares the receiver's votes with the caller's, and returns the read indexes of the groups that it leads.
pub(crate) const CHECK_VOTES: Method = Method(14);
/// Carries proposals for several groups; see [`crate::leader_router::Outbox`].
pub(crate) const PROPOSE_MANY: Method = Method(15);
/// Carries the heartbeats of several groups; see [`crate::heartbeats`].
pub(crate) const HEARTBEATS: Method = Method(16);

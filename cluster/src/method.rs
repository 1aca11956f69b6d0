//! What groups and members ask of each other; see [`crate::service`].

use pharos_rpc::peers::Method;

pub(crate) const APPEND: Method = Method(1);
pub(crate) const VOTE: Method = Method(2);
/// An upload.
pub(crate) const SNAPSHOT: Method = Method(3);
/// Whether this node's votes still are the asking leader's.
pub(crate) const CONFIRM: Method = Method(4);
pub(crate) const READ_INDEXES: Method = Method(5);
pub(crate) const PROPOSE: Method = Method(6);
/// To stand for election now, for the leader that asks wants to go.
pub(crate) const ELECT: Method = Method(7);
/// What the node and the groups that it leads report; see [`crate::member`].
pub(crate) const REPORT: Method = Method(8);
/// A step of the controller for a group that the node leads, or for a replica of it.
pub(crate) const STEP: Method = Method(9);
/// What the node's clock shows.
pub(crate) const TIME: Method = Method(10);

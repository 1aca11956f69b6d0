//! Raises the protocol version in effect as soon as every member supports a newer one. A member that is down may return
//! with an old binary, so the upgrade waits until it returns or is removed.

use std::collections::BTreeSet;

use pharos_model::NodeId;

use super::View;
use super::step::Step;

pub(super) fn next(view: View<'_>) -> Option<Step> {
    let speakers: BTreeSet<NodeId> = view.topology.current_members().map(|member| member.spec.id).collect();
    let spoken = |node: &NodeId| view.observed.nodes.get(node)?.protocol;
    let newest = speakers.iter().map(spoken).min()??;
    (newest > view.topology.protocol()).then_some(Step::RaiseProtocol { to: newest, speakers })
}

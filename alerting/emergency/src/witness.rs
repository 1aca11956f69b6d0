//! Decides whether partitions really have no leader, or this node is only cut off from them. It reads no clock and does
//! no I/O. All times are monotonic.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pharos_model::{NodeId, PartitionId};
use pharos_rules::gap::times::{DETECTION_MS, ELECTION_MS, LASTING_MS, RELAPSE_MS, RESPONSE_MS, TICK_MS, duration};
use pharos_storage::backup::{KnockResponse, Standing};

/// The storage nodes as this node's failure detector sees them.
#[derive(Clone, Debug, Default)]
pub struct ClusterView {
    pub own: NodeId,
    pub members: usize,
    pub reachable_peers: BTreeSet<NodeId>,
    /// The partitions that have no quorum among the reachable nodes.
    pub affected: BTreeSet<PartitionId>,
    /// The unreachable replicas of those partitions.
    pub missing: BTreeSet<NodeId>,
    /// Whether this node leads a partition. It is set only while others are affected.
    pub leads: bool,
}

/// The evidence about one outage.
#[derive(Debug, Default)]
pub(crate) struct Witness {
    responses: BTreeMap<NodeId, KnockResponse>,
    /// The period in which the bucket or a majority has shown the outage, and no node has objected.
    confirmed: Option<Period>,
    /// The period in which a missing node has responded that all partitions have a quorum on its side.
    served: Option<Period>,
    /// The nodes that have been missing in this outage.
    missed: BTreeSet<NodeId>,
    /// The last period in which the responses of each node kept changing.
    responding: BTreeMap<NodeId, Period>,
    /// Since when each reachable peer has been so in this outage.
    heard_since: BTreeMap<NodeId, Duration>,
    /// Since when all partitions have had a quorum again. That time does not end the outage, and confirms it only if it is brief.
    contact_since: Option<Duration>,
}

#[derive(Clone, Copy, Debug)]
struct Period {
    since: Duration,
    until: Duration,
}

impl Witness {
    /// Takes the `responses` of the missing nodes that could be read, and the number of peers that see an outage too.
    pub(crate) fn observe(
        &mut self,
        view: &ClusterView,
        responses: BTreeMap<NodeId, KnockResponse>,
        agreeing_peers: usize,
        now: Duration,
    ) {
        if let (Some(_), Some(period)) = (self.contact_since.take(), &mut self.confirmed) {
            let skipped = now.saturating_sub(period.until + duration(TICK_MS));
            period.until += skipped;
            // Brief contact counts as a part of the outage, because it is too short for rules to recover.
            if skipped > duration(DETECTION_MS) {
                period.since += skipped;
            }
        }
        self.note_heard(view, now);

        let has_bucket = view.missing.iter().all(|node| responses.contains_key(node));
        let has_majority = 2 * (agreeing_peers + 1) > view.members;

        // A node that has just been heard may lead with the vote of this one, and be gone again, so it is ignored at first.
        let new: Vec<_> = responses
            .iter()
            .filter(|(node, _)| self.heard_since.get(node).is_none_or(|since| now >= *since + duration(ELECTION_MS)))
            .filter(|(node, response)| self.responses.get(node).is_some_and(|known| known != *response))
            .map(|(node, response)| (*node, response.standing()))
            .collect();
        for (node, _) in &new {
            let recent = self.responding.get(node).filter(|period| now <= period.until + duration(RESPONSE_MS));
            let since = recent.map_or(now, |period| period.since);
            self.responding.insert(*node, Period { since, until: now });
        }

        // Of several nodes that are cut off from each other and lead nothing, the one with the lowest ID evaluates.
        // A node that leads must not leave it to them, because its response rules their evaluations out. One in a crash
        // loop does not keep responding, and would never evaluate.
        let evaluates = |node: NodeId| {
            node < view.own
                && !view.leads
                && !has_majority
                && now >= self.responding[&node].since + duration(RESPONSE_MS)
        };
        let is_contradicted = new.iter().any(|&(node, standing)| standing != Standing::Follows || evaluates(node));

        self.served = self.served.filter(|period| now <= period.until + duration(DETECTION_MS));
        if new.iter().any(|&(_, standing)| standing == Standing::Serves) {
            self.served.get_or_insert(Period { since: now, until: now }).until = now;
        }

        // This node may just have been cut off from the other survivors, which need time to respond.
        let has_lost_more = !has_majority && responses.keys().any(|node| !self.missed.contains(node));
        self.missed.extend(responses.keys());
        self.responses.retain(|node, _| view.missing.contains(node));
        self.responses.extend(responses);

        if is_contradicted || has_lost_more || self.confirmed_for(now).is_none() {
            self.confirmed = None;
        }
        if !is_contradicted && (has_bucket || has_majority) {
            self.confirmed.get_or_insert(Period { since: now, until: now }).until = now;
        }
    }

    /// Records that all partitions have a quorum. `led_since` is the earliest time since which a peer has reached all
    /// leaders. If that was during the outage, this node was only cut off.
    pub(crate) fn observe_contact(&mut self, view: &ClusterView, led_since: Option<Duration>, now: Duration) {
        let since = *self.contact_since.get_or_insert(now);
        let is_refuted =
            self.confirmed.zip(led_since).is_some_and(|(period, at)| at + duration(TICK_MS) < period.until);
        if is_refuted || self.confirmed_for(now).is_none() || now >= since + duration(RELAPSE_MS) {
            *self = Self::default();
        }
        // What these nodes respond while they are in contact says nothing about the time after it.
        self.responses.retain(|node, _| !view.reachable_peers.contains(node));
        self.note_heard(view, now);
    }

    fn note_heard(&mut self, view: &ClusterView, now: Duration) {
        let since = |node: &NodeId| self.heard_since.get(node).copied().unwrap_or(now);
        self.heard_since = view.reachable_peers.iter().map(|node| (*node, since(node))).collect();
    }

    /// Returns for how long the missing nodes have been evaluating all rules without this one.
    pub(crate) fn served_for(&self) -> Duration {
        self.served.map_or(Duration::ZERO, |period| period.until - period.since)
    }

    /// Returns when the outage was last confirmed, once it has lasted long enough for alerts to be released.
    pub(crate) fn releasable_until(&self, now: Duration) -> Option<Duration> {
        let is_releasable = self.contact_since.is_none() && self.confirmed_for(now) >= Some(duration(LASTING_MS));
        self.confirmed.filter(|_| is_releasable).map(|period| period.until)
    }

    /// Returns for how long the outage has been confirmed, or `None` if there is no current evidence. One failed request
    /// does not end that.
    pub(crate) fn confirmed_for(&self, now: Duration) -> Option<Duration> {
        let at = self.contact_since.unwrap_or(now);
        let current = self.confirmed.filter(|period| at <= period.until + duration(DETECTION_MS));
        current.map(|period| period.until - period.since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds for which node 2 has an outage confirmed, after it has missed node `other` for 30 seconds.
    fn confirmed(other: u64, agreeing_peers: usize, response_at: impl Fn(u64) -> Option<String>) -> Option<u64> {
        let view = ClusterView { own: NodeId(2), members: 6, missing: [NodeId(other)].into(), ..Default::default() };
        let mut witness = Witness::default();
        for second in 0..=30 {
            let responses = response_at(second).map(|text| (NodeId(other), KnockResponse(text.into())));
            witness.observe(&view, responses.into_iter().collect(), agreeing_peers, Duration::from_secs(second));
        }
        witness.confirmed_for(Duration::from_secs(30)).map(|time| time.as_secs())
    }

    /// Returns the seconds for which node 2 has an outage confirmed after a minute, in which node 3 is dead and node 1 is in
    /// contact for three of every eight seconds. Node 1 responds to a knock whenever it starts.
    fn confirmed_in_crash_loop(led_since: impl Fn(u64) -> Option<u64>) -> Option<u64> {
        let lacking =
            ClusterView { own: NodeId(2), members: 3, missing: [1, 3].map(NodeId).into(), ..Default::default() };
        let in_contact = ClusterView { reachable_peers: [NodeId(1)].into(), ..ClusterView::default() };
        let mut witness = Witness::default();
        for second in 0..=60 {
            let now = Duration::from_secs(second);
            if second % 8 < 5 {
                let texts = [(1, format!("follows {}", (second + 4) / 8)), (3, String::new())];
                let responses = texts.map(|(node, text)| (NodeId(node), KnockResponse(text.into())));
                witness.observe(&lacking, responses.into(), 0, now);
            } else {
                witness.observe_contact(&in_contact, led_since(second).map(Duration::from_secs), now);
                assert_eq!(witness.releasable_until(now), None);
            }
        }
        witness.confirmed_for(Duration::from_secs(60)).map(|time| time.as_secs())
    }

    #[test]
    fn a_moment_of_contact_belongs_to_the_outage_unless_the_others_had_leaders_all_along() {
        assert_eq!(confirmed_in_crash_loop(|_| None), Some(60));
        assert_eq!(confirmed_in_crash_loop(|second| Some(second / 8 * 8 + 5)), Some(60));
        assert_eq!(confirmed_in_crash_loop(|_| Some(0)), Some(4));
    }

    #[test]
    fn longer_contact_only_pauses_the_witness() {
        let mut witness = Witness::default();
        let view = ClusterView::default();
        witness.observe(&view, BTreeMap::new(), 0, Duration::ZERO);
        witness.observe_contact(&view, None, Duration::from_secs(1));
        witness.observe(&view, BTreeMap::new(), 0, Duration::from_secs(25));
        assert_eq!(witness.confirmed_for(Duration::from_secs(25)), Some(duration(TICK_MS)));
    }

    #[test]
    fn a_leader_that_this_node_hears_objects_only_once_it_has_stayed() {
        let confirmed_after = |heard_seconds: u64| {
            let mut witness = Witness::default();
            let end = 30 + heard_seconds;
            for second in 0..end {
                let reachable_peers = (second >= 30).then_some(NodeId(1)).into_iter().collect();
                let view =
                    ClusterView { members: 3, missing: [NodeId(1)].into(), reachable_peers, ..Default::default() };
                let responses = [(NodeId(1), KnockResponse(format!("leads {}", second.max(30)).into()))];
                witness.observe(&view, responses.into(), 0, Duration::from_secs(second));
            }
            witness.confirmed_for(Duration::from_secs(end)).map(|time| time.as_secs())
        };
        assert_eq!([8, 9].map(confirmed_after), [Some(37), None]);
    }

    #[test]
    fn lasting_contact_ends_an_outage() {
        let mut witness = Witness::default();
        witness.observe(&ClusterView::default(), BTreeMap::new(), 0, Duration::ZERO);
        for (second, is_confirmed) in [(1, true), (30, true), (31, false)] {
            let now = Duration::from_secs(second);
            witness.observe_contact(&ClusterView::default(), None, now);
            assert_eq!(witness.confirmed_for(now).is_some(), is_confirmed, "{second}");
        }
    }

    #[test]
    fn an_old_response_is_no_sign_of_life() {
        assert_eq!(confirmed(1, 0, |_| Some("leads 0".to_owned())), Some(30));
    }

    #[test]
    fn a_live_leader_overrules_even_a_majority() {
        assert_eq!(confirmed(3, 3, |second| Some(format!("leads {}", second / 3))), None);
    }

    #[test]
    fn without_the_bucket_only_a_majority_is_a_witness() {
        assert_eq!([2, 3].map(|peers| confirmed(1, peers, |_| None)), [None, Some(30)]);
        assert_eq!(confirmed(1, 0, |second| (second < 15).then(String::new)), None);
    }

    #[test]
    fn of_isolated_nodes_the_one_with_the_lowest_id_evaluates() {
        let follows = |second: u64| Some(format!("follows {second}"));
        assert_eq!([1, 3].map(|other| confirmed(other, 0, follows)), [None, Some(30)]);
    }

    #[test]
    fn a_node_that_leads_a_partition_does_not_leave_the_evaluation_to_an_isolated_one() {
        let view =
            ClusterView { own: NodeId(2), members: 4, missing: [NodeId(1)].into(), leads: true, ..Default::default() };
        let mut witness = Witness::default();
        for second in 0..=30 {
            let responses = [(NodeId(1), KnockResponse(format!("follows {second}").into()))];
            witness.observe(&view, responses.into(), 1, Duration::from_secs(second));
        }
        assert_eq!(witness.confirmed_for(Duration::from_secs(30)), Some(Duration::from_secs(30)));
    }
}

//! Simulated external sources, which post their alerts to a random node.

use super::cluster::{Cluster, Scheduled};
use super::fault::Fault;
use super::{Ms, SECOND};
use crate::alerts::merge::PostedAlert;
use crate::dispatch::PeerMessage;

/// The validity of a posted alert. It is long enough that expiry cannot hide a missed resolution.
const POSTED_LASTS: Ms = 1200 * SECOND;

impl Cluster {
    /// Posts each firing alert, and each resolution once. The node that accepts a post writes it to disk and delivers
    /// it to one peer immediately, if it can reach any.
    pub(super) fn post_alerts(&mut self) {
        for number in 0..self.plan.alerts {
            if self.plan.rule_group_of(number).is_some() {
                continue;
            }
            let Some((starts_at, until)) = self.firing[number].last().copied() else { continue };
            if self.known_over[number] == Some(until) {
                continue;
            }
            let starts_at =
                if self.fault == Some(Fault::AnotherStartMissed) { self.firing[number][0].0 } else { starts_at };
            let labels = self.plan.labels(number);
            let alert = PostedAlert {
                labels: labels.iter().map(|label| (label.name.to_owned(), label.value.to_owned())).collect(),
                starts_at: self.plan.names_start(number).then_some(starts_at),
                ends_at: Some(until.min(self.now + POSTED_LASTS)),
                ..PostedAlert::default()
            };
            let nodes: Vec<_> = self.nodes.keys().copied().filter(|node| !self.is_paused(*node)).collect();
            let Some(node) = self.rng.choice(&nodes).copied() else { return };
            if !self.nodes[&node].dispatcher.accepts_alerts(&self.context(node, self.nodes[&node].clock)) {
                // The node delays its response, so the source tries another node next time.
                continue;
            }
            self.known_over[number] = Some(until).filter(|until| *until <= self.now);
            let mut accepted = Vec::new();
            self.act(node, |it, ctx| {
                accepted = it.dispatcher.post(vec![alert], false, ctx).accepted;
                it.save();
                Vec::new()
            });
            let mut others = self.reached_by(node);
            others.sort_by_key(|other| self.is_paused(*other));
            for (rank, other) in others.into_iter().enumerate() {
                let message = PeerMessage::Posted(accepted.clone());
                match rank {
                    0 => self.carry_out(Scheduled::PeerMessage { from: node, to: other, message }),
                    _ => self.post(node, other, message),
                }
            }
        }
    }
}

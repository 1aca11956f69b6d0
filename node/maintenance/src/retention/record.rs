//! The cluster's record of its retention, and the decisions that change it. No clock, no IO. Layout:
//! `docs/format/retention.md`.
//!
//! Invariant: the policy in force keeps whatever any member asks for. It is narrowed only by a change that deletes
//! nothing, or by an announcement that has ended. While a member has not said what it asks for, only a confirmation sets
//! or narrows it. The first policy of a new cluster needs no notice.

use std::collections::{BTreeMap, BTreeSet};

use pharos_cluster::meta::{Documents, RETENTION_RECORD_DOCUMENT};
use pharos_model::{NodeId, TimestampMs};
use serde::{Deserialize, Serialize};

use super::impact::{Horizon, Impact, Question};
use super::policy::{Limits, Policy, RulesDigest};

const FORMAT: u32 = 1;
/// After an announcement has ended, leaders may delete a large excess over the retention size for this long.
const APPROVAL_MS: i64 = 3_600_000;
/// The impact of an announced change is measured again after this time.
const IMPACT_AGE_MS_MAX: i64 = 3_600_000;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Record {
    format: u32,
    /// The id of the cluster that wrote the record. Any other cluster has got it through a restore or a recovery.
    pub cluster: String,
    pub nodes: BTreeMap<NodeId, Declaration>,
    /// `None` until the first decision. Nothing is deleted until then.
    pub in_force: Option<Policy>,
    /// Set from a restore until the next decision. Nothing is deleted meanwhile.
    pub is_restored: bool,
    /// Whether the cluster began without data, and has had neither a policy nor other settings since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_new: bool,
    pub announced: Option<Announcement>,
    pub approved_until_ms: TimestampMs,
}

/// What a member asks for. It counts until the member is removed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Declaration {
    pub limits: Limits,
    /// The files that the node does not delete yet, because they exceed the retention size by far.
    pub held_back: Option<Impact>,
}

/// A change that waits for the end of its notice.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Announcement {
    pub policy: Policy,
    /// The start of the notice, which also identifies the announcement.
    pub since_ms: TimestampMs,
    pub is_cancelled: bool,
    impact: Impact,
    measured_ms: TimestampMs,
}

/// What the decisions depend on, besides the record.
#[derive(Clone, Debug)]
pub(super) struct Facts {
    pub members: BTreeSet<NodeId>,
    /// The current version of `retention.yml`.
    pub rules: RulesDigest,
    /// Whether that version lacks a rule that is in force. A deletion then waits for a confirmation.
    pub omits_rule: bool,
    /// Whether documents that may set the retention are missing since a restore.
    pub is_suspended: bool,
    pub now_ms: TimestampMs,
    /// The time that ends a notice, because it does not follow a clock jump.
    pub settled_ms: TimestampMs,
    /// Whether the clocks disagree, or were set back.
    pub is_clock_disputed: bool,
    pub notice_ms: i64,
}

impl Record {
    pub(super) fn new(cluster: &str) -> Self {
        Self { format: FORMAT, cluster: cluster.to_owned(), ..Self::default() }
    }

    /// Returns the record in the documents, or a new one for `cluster`.
    pub(super) fn read(documents: &Documents, cluster: &str) -> Result<Self, String> {
        let Some(document) = documents.get(RETENTION_RECORD_DOCUMENT) else { return Ok(Self::new(cluster)) };
        let mut record = Self::decode(&document.current().content)?;
        if record.cluster != cluster {
            cluster.clone_into(&mut record.cluster);
            record.nodes.clear();
            record.mark_restored();
        }
        Ok(record)
    }

    fn decode(text: &str) -> Result<Self, String> {
        match serde_json::from_str::<Self>(text) {
            Ok(record) if record.format == FORMAT => Ok(record),
            Ok(record) => {
                Err(format!("the document {RETENTION_RECORD_DOCUMENT} has the unknown format {}", record.format))
            }
            Err(error) => Err(format!("the document {RETENTION_RECORD_DOCUMENT} is invalid: {error}")),
        }
    }

    pub(super) fn encode(&self) -> String {
        serde_json::to_string(self).expect("the record is plain data")
    }

    /// Ends a notice that was running, because nobody may have seen it.
    pub(super) fn mark_restored(&mut self) {
        (self.is_restored, self.approved_until_ms) = (true, 0);
        self.is_new = false;
        self.announced.take_if(|announced| !announced.is_cancelled);
    }

    pub(super) fn mark_new(&mut self) {
        self.is_new = self.in_force.is_none() && !self.is_restored;
    }

    /// Records what a node asks for. Whatever keeps more takes effect at once.
    pub(super) fn declare(&mut self, node: NodeId, declaration: Declaration) {
        if let Some(in_force) = &mut self.in_force {
            in_force.limits = in_force.limits.or_longer(declaration.limits);
        }
        self.is_new &= self.nodes.get(&node).is_none_or(|before| before.limits == declaration.limits);
        self.nodes.insert(node, declaration);
    }

    /// Returns the policy that the members and `retention.yml` ask for, or `None` if no member has declared one.
    pub(super) fn wanted(&self, rules: &RulesDigest) -> Option<Policy> {
        let limits = self.nodes.values().map(|node| node.limits).reduce(Limits::or_longer)?;
        Some(Policy { limits, rules: [rules.clone()].into() })
    }

    /// Takes the decisions that need no data. Returns what must be measured for [`Self::decide`], if anything.
    pub(super) fn reconcile(&mut self, facts: &Facts) -> Option<Question> {
        self.nodes.retain(|node, _| facts.members.contains(node));
        if !facts.is_clock_disputed {
            self.forget_times_after(facts.now_ms + facts.notice_ms);
        }

        let wanted = self.wanted(&facts.rules)?;
        if facts.is_suspended {
            self.mark_restored();
            return None;
        }

        // All samples of a new cluster were written under these limits, so they are no change.
        let begins = self.undeclared(&facts.members).next().is_none() && std::mem::take(&mut self.is_new);
        if begins && self.in_force.is_none() {
            self.in_force = Some(Policy { limits: wanted.limits, rules: [RulesDigest::of("")].into() });
        }
        if let Some(in_force) = &mut self.in_force {
            in_force.widen(&wanted);
        }

        if self.in_force.as_ref() == Some(&wanted) && !self.is_restored && self.held_back(facts.now_ms).is_none() {
            self.announced = None;
            return None;
        }

        self.announced.take_if(|announced| announced.policy != wanted);
        match &self.announced {
            // A notice that began while the clock is behind would be over as soon as the clock is corrected.
            _ if facts.is_clock_disputed => None,
            Some(announced) if self.is_due(announced, facts) => {
                self.confirm(facts.now_ms);
                None
            }
            Some(announced) if facts.now_ms < announced.measured_ms + IMPACT_AGE_MS_MAX => None,
            // A member that has just started may ask for more.
            _ if self.undeclared(&facts.members).next().is_some() => None,
            _ => Some(self.question(wanted)),
        }
    }

    /// Applies or announces the change that `question` was about.
    pub(super) fn decide(&mut self, question: Question, impact: Impact, facts: &Facts) {
        // A restore with other limits is probably an accident, even if no sample is old enough yet.
        let is_suspect =
            self.is_restored && self.in_force.as_ref().is_some_and(|it| it.limits != question.wanted.limits);
        let policy = question.wanted;
        let now_ms = facts.now_ms;
        if let Some(announced) = &mut self.announced {
            (announced.impact, announced.measured_ms) = (impact, now_ms);
        } else if !impact.is_empty() || is_suspect || self.held_back(now_ms).is_some() {
            self.announced =
                Some(Announcement { policy, since_ms: now_ms, is_cancelled: false, impact, measured_ms: now_ms });
        } else {
            (self.in_force, self.is_restored, self.approved_until_ms) = (Some(policy), false, 0);
        }
    }

    /// Puts the announced change into force.
    pub(super) fn confirm(&mut self, now_ms: TimestampMs) {
        let Some(Announcement { mut policy, .. }) = self.announced.take() else { return };
        for node in self.nodes.values_mut() {
            // A node may have asked for more since the announcement.
            policy.limits = policy.limits.or_longer(node.limits);
            node.held_back = None;
        }
        (self.in_force, self.is_restored, self.approved_until_ms) = (Some(policy), false, now_ms + APPROVAL_MS);
    }

    /// Returns what the announced change will delete.
    pub(super) fn impact(&self, now_ms: TimestampMs) -> Option<Impact> {
        let mut impact = self.announced.as_ref()?.impact.clone();
        if let Some(held_back) = self.held_back(now_ms) {
            impact.add_excess(held_back);
        }
        Some(impact)
    }

    /// Returns the members that have never declared their settings in this cluster.
    pub(super) fn undeclared<'a>(&'a self, members: &'a BTreeSet<NodeId>) -> impl Iterator<Item = NodeId> + 'a {
        members.iter().copied().filter(|node| !self.nodes.contains_key(node))
    }

    /// Ends a notice or an approval that began while the clock was ahead, because it would last until that time comes.
    fn forget_times_after(&mut self, limit_ms: TimestampMs) {
        self.announced.take_if(|announced| !announced.is_cancelled && announced.since_ms > limit_ms);
        if self.approved_until_ms > limit_ms + APPROVAL_MS {
            self.approved_until_ms = 0;
        }
    }

    fn is_due(&self, announced: &Announcement, facts: &Facts) -> bool {
        !announced.is_cancelled
            && !facts.omits_rule
            && facts.settled_ms >= announced.since_ms + facts.notice_ms
            && self.undeclared(&facts.members).next().is_none()
    }

    fn held_back(&self, now_ms: TimestampMs) -> Option<&Impact> {
        let all = self.nodes.values().filter_map(|node| node.held_back.as_ref());
        all.max_by_key(|impact| impact.size_bytes).filter(|_| now_ms >= self.approved_until_ms)
    }

    fn question(&self, wanted: Policy) -> Question {
        let horizon = if self.is_restored && self.in_force.as_ref() == Some(&wanted) {
            Horizon::Now
        } else if self.is_restored || self.in_force.is_some() {
            Horizon::EndOfNotice
        } else {
            // After an upgrade, data expires every day under unchanged settings. That is not worth a notice.
            Horizon::NewestSample
        };
        Question { kept: self.in_force.clone().filter(|_| !self.is_restored), wanted, horizon }
    }
}

#[cfg(test)]
mod tests;

//! Decides which values of a replica label of series name replicas, and which a target has exposed.
//!
//! Invariant: a series loses a label only if the user lists its value, or if a sender has evidently added it.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::LabelSet;
use pharos_model::matcher::{MatchOp, Matcher};
use pharos_model::regex::RegexError;

/// The role of each value that the series of a block have, by the name of the label.
pub(super) type Roles = BTreeMap<String, BTreeMap<String, Role>>;

/// One `--replica-label`.
#[derive(Clone, Debug)]
pub(super) struct ReplicaLabel {
    pub name: String,
    /// The values that name replicas on series, if the user has listed them.
    listed: Option<Matcher>,
    /// The values that it has as an external label of any block.
    pub of_blocks: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// It tells series apart, and is kept.
    Own,
    /// It may be either, so its series are refused.
    Unclear,
    /// The user says that it names a replica.
    Listed,
    /// It is taken for a replica, because `up` has it.
    Scraper,
    /// It is taken for a replica, because all series of a block without `up` have the label.
    Sender,
}

/// How the series of one block use one replica label.
#[derive(Debug, Default)]
pub(super) struct Usage {
    /// Whether the block has it as an external label too.
    is_external: bool,
    is_lacking_somewhere: bool,
    values: BTreeSet<String>,
    of_up: BTreeSet<String>,
}

impl ReplicaLabel {
    /// Parses `NAME` or `NAME=~REGEX`.
    pub(super) fn parse(text: &str) -> Result<Self, RegexError> {
        let Some((name, pattern)) = text.split_once("=~") else {
            return Ok(Self { name: text.to_owned(), listed: None, of_blocks: BTreeSet::new() });
        };
        let listed = Some(Matcher::new(MatchOp::Regex, name, pattern)?);
        Ok(Self { name: name.to_owned(), listed, of_blocks: BTreeSet::new() })
    }

    /// `of_up` has the values of `up` in all blocks of the time, because receivers divide the series of a sender.
    fn role(&self, value: &str, usage: &Usage, of_up: &BTreeSet<&str>) -> Role {
        if let Some(listed) = &self.listed {
            return if listed.matches(value) { Role::Listed } else { Role::Own };
        }
        if usage.is_external {
            return if usage.is_lacking_somewhere { Role::Own } else { Role::Unclear };
        }

        // If blocks have the label, the user may have meant only those.
        let is_meant = self.of_blocks.is_empty() || self.of_blocks.contains(value);
        if is_meant && of_up.contains(value) {
            Role::Scraper
        } else if is_meant && of_up.is_empty() && !usage.is_lacking_somewhere {
            Role::Sender
        } else {
            Role::Unclear
        }
    }
}

impl Role {
    pub(super) fn names_replica(self) -> bool {
        matches!(self, Self::Listed | Self::Scraper | Self::Sender)
    }
}

/// Returns the usage of each of the `labels` in a block, whose external replica labels are `replica`.
pub(super) fn usages(
    labels: &[ReplicaLabel],
    replica: &LabelSet,
    series: impl Iterator<Item = LabelSet>,
) -> Vec<Usage> {
    let unused = |label: &ReplicaLabel| Usage { is_external: replica.get(&label.name).is_some(), ..Usage::default() };
    let mut usages = Vec::from_iter(labels.iter().map(unused));
    if labels.is_empty() {
        return usages;
    }

    for own in series {
        for (label, usage) in labels.iter().zip(&mut usages) {
            let Some(value) = own.get(&label.name) else {
                usage.is_lacking_somewhere = true;
                continue;
            };
            if !usage.values.contains(value) {
                usage.values.insert(value.to_owned());
            }
            if own.metric_name() == Some("up") {
                usage.of_up.insert(value.to_owned());
            }
        }
    }
    usages
}

/// Returns the roles for each of the blocks of one time, from their [`usages`].
pub(super) fn roles(labels: &[ReplicaLabel], blocks: &[Vec<Usage>]) -> Vec<Roles> {
    let mut all = vec![Roles::new(); blocks.len()];
    for (at, label) in labels.iter().enumerate() {
        let usages = || blocks.iter().map(move |block| &block[at]);
        let of_up = usages().filter(|usage| !usage.is_external).flat_map(|usage| &usage.of_up);
        let of_up = BTreeSet::from_iter(of_up.map(String::as_str));

        for (usage, roles) in usages().zip(&mut all).filter(|(usage, _)| !usage.values.is_empty()) {
            let values = usage.values.iter().map(|value| (value.clone(), label.role(value, usage, &of_up)));
            roles.insert(label.name.clone(), values.collect());
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::Role::{Listed, Own, Scraper, Sender, Unclear};
    use super::*;

    /// A series is its name and its value of the label. Returns the roles of the first block in the order of the values.
    fn check(flag: &str, of_blocks: &[&str], external: &str, blocks: &[&str]) -> Vec<Role> {
        let of_blocks = of_blocks.iter().map(|value| (*value).to_owned()).collect();
        let labels = [ReplicaLabel { of_blocks, ..ReplicaLabel::parse(flag).unwrap() }];
        let series = |text: &str| match text.split_once('=') {
            Some((name, value)) => LabelSet::from_pairs([("__name__", name), ("r", value)]),
            None => LabelSet::from_pairs([("__name__", text)]),
        };
        let replica = if external.is_empty() { LabelSet::empty() } else { LabelSet::from_pairs([("r", external)]) };
        let blocks = Vec::from_iter(blocks.iter().map(|block| usages(&labels, &replica, block.split(' ').map(series))));
        roles(&labels, &blocks)[0]["r"].values().copied().collect()
    }

    #[test]
    fn only_a_value_that_a_sender_has_added_names_a_replica() {
        assert_eq!(check("r", &[], "", &["up=a up=b lag=db1 other"]), [Scraper, Scraper, Unclear]);
        assert_eq!(check("r", &[], "", &["up=a load=b", "up=b"]), [Scraper, Scraper]);
        assert_eq!(check("r", &[], "", &["up=a lag=db1"]), [Scraper, Unclear]);
        assert_eq!(check("r", &[], "", &["load=a load=b"]), [Sender, Sender]);
        assert_eq!(check("r", &[], "", &["up job:lag:max=db1"]), [Unclear]);
    }

    #[test]
    fn a_label_of_blocks_names_a_replica_on_series_only_with_their_values() {
        assert_eq!(check("r", &["a"], "", &["up=a up=db1"]), [Scraper, Unclear]);
        assert_eq!(check("r", &["a"], "", &["lag=db1 lag=db2"]), [Unclear, Unclear]);
        assert_eq!(check("r", &["0"], "", &["up lag=0"]), [Unclear]);
        assert_eq!(check("r", &["a"], "a", &["up lag=db1"]), [Own]);
        assert_eq!(check("r", &["a"], "a", &["up=db1 lag=db1"]), [Unclear]);
    }

    #[test]
    fn listed_values_decide() {
        assert_eq!(check("r=~a|ruler-.*", &["b"], "", &["up=a up=b x:y=ruler-0"]), [Listed, Own, Listed]);
        assert_eq!(check("r=~", &[], "", &["up=a"]), [Own]);
    }
}

//! The report of a node's configuration, and the differences between nodes.

use pharos_cluster::status::NodeName;
use serde::{Deserialize, Serialize};

use super::Config;
use super::source::Origin;

/// A description of the configuration that a node uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigReport {
    #[serde(flatten)]
    pub origin: Origin,
    /// The hash of the configuration and of the scrape configuration files that it references, as 16 hexadecimal
    /// digits.
    pub hash: String,
    /// False if the node failed to apply a newer configuration.
    pub applied: bool,
    /// The version of the document that the node failed to apply, if the failure was a document's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<u64>,
}

impl ConfigReport {
    /// Returns the short form for gossip, with the hash and the origin.
    pub fn short(&self) -> String {
        let from = match self.origin {
            Origin::File => "file".to_owned(),
            Origin::Document { version } => format!("document {version}"),
        };
        format!("{} {from}{}", self.hash, if self.applied { "" } else { ", a newer one failed" })
    }
}

/// A group of nodes that use the same configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    #[serde(flatten)]
    pub config: ConfigReport,
    pub nodes: Vec<NodeName>,
}

/// Returns the report for a configuration.
pub fn config_report(own: &Config) -> ConfigReport {
    let applied = own.last_reload_successful;
    let refused = match own.last_attempt {
        Origin::Document { version } if !applied => Some(version),
        Origin::Document { .. } | Origin::File => None,
    };
    ConfigReport { origin: own.origin, hash: format!("{:016x}", own.loaded.hash), applied, refused }
}

/// Groups the nodes by configuration, largest group first. Returns nothing if all nodes use the same configuration and
/// none has failed to apply a newer one.
pub fn differences(reports: &[(NodeName, ConfigReport)]) -> Vec<Difference> {
    let mut groups: Vec<Difference> = Vec::new();
    for (node, report) in reports {
        match groups.iter_mut().find(|group| group.config == *report) {
            Some(group) => group.nodes.push(node.clone()),
            None => groups.push(Difference { config: report.clone(), nodes: vec![node.clone()] }),
        }
    }
    groups.sort_by_key(|group| std::cmp::Reverse(group.nodes.len()));
    if groups.len() == 1 && groups[0].config.applied { Vec::new() } else { groups }
}

#[cfg(test)]
mod tests {
    use pharos_model::NodeId;
    use serde_json::json;

    use super::*;

    fn report(version: u64, applied: bool) -> ConfigReport {
        ConfigReport { origin: Origin::Document { version }, hash: format!("{version:016x}"), applied, refused: None }
    }

    #[test]
    fn nodes_are_grouped_by_their_configuration() {
        let name = |node| NodeName::from(NodeId(node));
        assert_eq!(differences(&[]), []);
        assert_eq!(differences(&[(name(1), report(3, true)), (name(2), report(3, true))]), []);
        let differ =
            differences(&[(name(1), report(2, false)), (name(2), report(3, true)), (name(3), report(3, true))]);
        assert_eq!(
            differ,
            [
                Difference { config: report(3, true), nodes: vec![name(2), name(3)] },
                Difference { config: report(2, false), nodes: vec![name(1)] },
            ]
        );
        assert_eq!(differences(&[(name(1), report(2, false))]).len(), 1, "it could not take another");
        let file = ConfigReport { origin: Origin::File, ..report(3, true) };
        assert_eq!(differences(&[(name(1), file), (name(2), report(3, true))]).len(), 2);
    }

    #[test]
    fn a_report_is_json_that_reads_back() {
        let json = serde_json::to_value(report(3, true)).unwrap();
        assert_eq!(json, json!({"source": "document", "version": 3, "hash": "0000000000000003", "applied": true}));
        assert_eq!(serde_json::from_value::<ConfigReport>(json).unwrap(), report(3, true));
        let file = ConfigReport { origin: Origin::File, ..report(3, true) };
        let json = serde_json::to_value(&file).unwrap();
        assert_eq!(json["source"], "file");
        assert_eq!(serde_json::from_value::<ConfigReport>(json).unwrap(), file);
    }
}

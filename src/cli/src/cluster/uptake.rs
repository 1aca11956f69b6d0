//! Checks whether the nodes have applied a configuration that was just written.

use pharos_cluster::status::ClusterStatus;
use pharos_node::config::{ConfigReport, Origin};
use serde_json::Value;

use super::wait_state::WaitState;

/// The configuration that the nodes are expected to use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ExpectedConfig {
    /// This version of the document, or a newer one.
    Document(u64),
    /// Each node's own file, because the document was removed.
    Files,
}

/// Returns how far the nodes are with applying `wanted`. Unreachable nodes are not waited for, because they apply the
/// newest version when they return. `status_json` is the raw JSON of the status.
pub(super) fn uptake(status: &ClusterStatus, status_json: &Value, wanted: ExpectedConfig) -> WaitState {
    let mut waited_for = Vec::new();
    let mut refusing = Vec::new();
    let mut silent = Vec::new();
    for (at, node) in status.nodes.iter().enumerate() {
        let name = node.id.short(status.nodes.iter().map(|node| &node.id));
        let report = serde_json::from_value::<ConfigReport>(status_json["nodes"][at]["config"].clone());
        match (report, wanted) {
            _ if !node.alive => silent.push(name),
            (Ok(ConfigReport { origin: Origin::Document { version }, .. }), ExpectedConfig::Document(wanted))
                if version >= wanted => {}
            (Ok(ConfigReport { origin: Origin::File, .. }), ExpectedConfig::Files) => {}
            (Ok(ConfigReport { refused: Some(version), .. }), ExpectedConfig::Document(wanted))
                if version >= wanted =>
            {
                refusing.push(name);
            }
            _ => waited_for.push(name),
        }
    }

    let later = match silent.len() {
        0 => String::new(),
        _ => format!("; silent, and told when they are back: {}", silent.join(" ")),
    };

    if !waited_for.is_empty() {
        return WaitState::Waits {
            left: format!("not in force yet on {}{later}", waited_for.join(" ")),
            details: String::new(),
        };
    }
    if !refusing.is_empty() {
        let nodes = refusing.join(" ");
        return WaitState::Failed(format!(
            "rejected by {nodes}: their process logs give the reason, and they keep the previous configuration{later}"
        ));
    }

    WaitState::Done(format!("in force on all nodes{later}"))
}

#[cfg(test)]
mod tests {
    use pharos_cluster::status::NodeName;
    use pharos_model::NodeId;
    use serde_json::json;

    use super::*;

    /// Runs `uptake` with one node for each configuration report. A node without a report is unreachable.
    fn look(configs: &[Value], wanted: ExpectedConfig) -> WaitState {
        let node = |(at, config): (usize, &Value)| {
            json!({
                "id": NodeName::from(NodeId((at as u64 + 1) << 60)), "state": "active", "since_ms": 0, "zone": "", "peer": "", "http": "",
                "alive": !config.is_null(), "silence_ms": 0, "leaders": 0, "replicas": 0, "coming": 0, "config": config,
            })
        };
        let status_json = json!({
            "cluster": null, "revision": 1, "metadata": {"leader": null, "voters": []},
            "nodes": configs.iter().enumerate().map(node).collect::<Vec<_>>(), "nodes_removed": 0, "partitions": [], "drains": [],
            "left": {"replicas": 0, "leaders": 0},
        });
        uptake(&serde_json::from_value(status_json.clone()).unwrap(), &status_json, wanted)
    }

    fn document(version: u64) -> Value {
        json!({"source": "document", "version": version, "hash": "", "applied": true})
    }

    #[test]
    fn a_push_waits_until_every_live_node_has_applied_or_refused_it() {
        let wanted = ExpectedConfig::Document(3);
        let waits = look(&[document(2), document(3), Value::Null], wanted);
        assert!(
            matches!(&waits, WaitState::Waits { left, .. } if left.contains("on 10000000; silent") && left.ends_with("30000000")),
            "{waits:?}"
        );
        assert_eq!(look(&[document(4), document(3)], wanted), WaitState::Done("in force on all nodes".to_owned()));
        let refuses = json!({"source": "document", "version": 2, "hash": "", "applied": false, "refused": 3});
        assert!(matches!(look(&[refuses.clone(), document(3)], wanted), WaitState::Failed(_)));
        assert!(
            matches!(look(&[refuses], ExpectedConfig::Document(4)), WaitState::Waits { .. }),
            "it has not tried that one"
        );
    }

    #[test]
    fn a_document_that_was_taken_back_leaves_the_files() {
        let file = json!({"source": "file", "hash": "", "applied": true});
        assert!(matches!(look(&[file.clone(), document(2)], ExpectedConfig::Files), WaitState::Waits { .. }));
        assert!(matches!(look(&[file], ExpectedConfig::Files), WaitState::Done(_)));
    }
}

//! Lists everything that keeps a cluster from being healthy and at rest.

use super::{ClusterStatus, NodeName, NodeStatus, PartitionState};

impl ClusterStatus {
    /// Returns one sentence per problem, the most severe first. The cluster is "all well" exactly if there is none.
    pub fn problems(&self) -> Vec<String> {
        if self.cluster.is_none() {
            return vec!["The cluster has not been bootstrapped yet.".to_owned()];
        }

        let partitions = |state: PartitionState, singular: &str, plural: &str| match self
            .partitions
            .iter()
            .filter(|partition| partition.state == state)
            .count()
        {
            0 => None,
            1 => Some(format!("1 partition {singular}.")),
            many => Some(format!("{many} partitions {plural}.")),
        };

        let leaderless = self.leaderless_text();
        let mut problems = Vec::new();
        problems.extend(partitions(PartitionState::Lost, "is lost", "are lost"));
        let singular = format!("has {leaderless}");
        let plural = format!("have {leaderless}");
        problems.extend(partitions(PartitionState::NoLeader, &singular, &plural));
        problems.extend(self.metadata.leader.is_none().then(|| format!("The metadata group has {leaderless}.")));
        problems.extend(self.retention_problems.iter().cloned());
        problems.extend(self.input_problems.iter().cloned());

        let any_ships = self.nodes.iter().any(|node| node.health.ships_wal == Some(true));
        for node in &self.nodes {
            let name = self.short_name(&node.id);
            problems.extend(node_problems(node).into_iter().map(|problem| format!("Node {name} {problem}.")));
            if any_ships && node.health.ships_wal == Some(false) {
                problems.push(format!(
                    "Node {name} has --object-store.ship-interval=0, so the partitions that it leads are not backed up."
                ));
            }
        }

        problems.extend(partitions(PartitionState::Degraded, "is degraded", "are degraded"));
        problems.extend(self.zone_problems());
        problems.extend(self.recording_problems.iter().cloned());
        problems.extend(self.auth_problems.iter().cloned());
        let is_moving = self.partitions.iter().any(|partition| partition.moving.is_some());
        if is_moving || self.left.replicas + self.left.leaders > 0 {
            problems.push("Some replicas or leaders are not yet where they should be.".to_owned());
        }
        problems.extend(self.next_era.as_ref().map(|_| "A change of the partitions is being prepared.".to_owned()));
        problems.extend(self.era_obstacle().map(|obstacle| format!("The change of the partitions waits: {obstacle}.")));
        problems
    }

    /// Returns why the last attempt to prepare the next era has failed.
    pub fn era_obstacle(&self) -> Option<&str> {
        self.next_era.as_ref().and(self.nodes.iter().find_map(|node| node.health.era_obstacle.as_deref()))
    }

    /// Describes a group without a leader. While all nodes are alive, it is only holding an election.
    fn leaderless_text(&self) -> String {
        let down = self.nodes.iter().filter(|node| !node.alive);
        let down: Vec<&str> = down.map(|node| self.short_name(&node.id)).collect();
        if down.is_empty() { "no leader".to_owned() } else { format!("no quorum (unreachable: {})", down.join(", ")) }
    }

    fn short_name<'a>(&'a self, node: &'a NodeName) -> &'a str {
        node.short(self.nodes.iter().map(|node| &node.id))
    }
}

/// Returns the problems of one node, each as the predicate of a sentence.
fn node_problems(node: &NodeStatus) -> Vec<String> {
    if !node.alive {
        return vec!["is down or unreachable".to_owned()];
    }
    let health = &node.health;
    let replicas = |count: usize, state: &str| {
        (count > 0).then(|| format!("has {count} {} {state}", if count == 1 { "replica" } else { "replicas" }))
    };

    let is_only_slow = health.disk_slow && health.disk_error.is_none();
    let problems = [
        node.unresponsive.then(|| "does not report its status".to_owned()),
        health.starting.then(|| "is starting".to_owned()),
        health.stopping.then(|| "is shutting down".to_owned()),
        node.stop_lease_ms.map(|ms| format!("has permission to stop for another {} s", ms.div_ceil(1000))),
        health.disk_error.as_ref().map(|error| format!("reports that its disk is full or failing: {error}")),
        is_only_slow.then(|| format!("has a slow disk: recent writes took up to {} ms", health.disk_latency_ms)),
        health.network_slow.then(|| "has a slow or lossy network".to_owned()),
        (!health.diverged.is_empty())
            .then(|| format!("has a replica that differs from another replica of {}", health.diverged.join(", "))),
        replicas(node.replicas_damaged, "with damaged data"),
        replicas(node.replicas_stalled, "making no progress"),
        replicas(node.replicas_catching_up, "catching up"),
        health.object_store_error.as_ref().map(|error| format!("cannot use the object store: {error}")),
        health.certificate_error.as_ref().map(|error| format!("has unusable certificate files: {error}")),
        health.refuses_new_series.then(|| "refuses new series, because the heads are short of memory".to_owned()),
        health.sheds_queries.then(|| "sheds queries, because its process is near the memory limit".to_owned()),
    ];

    // A failing object store stalls all work, and is the only cause that needs to be named.
    let stalled = health.stalled_work.iter().filter(|_| health.object_store_error.is_none());
    let others = health.problems.values().flatten().chain(stalled);
    problems.into_iter().flatten().chain(others.cloned()).collect()
}

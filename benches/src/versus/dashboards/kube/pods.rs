//! Decides which pods exist in which rounds, who owns them and where they run.

use std::ops::Range;

use crate::versus::data::mix;

pub(super) const INTERVAL_MS: i64 = 30_000;
pub(super) const NAMESPACES: usize = 20;
/// A smaller cluster lacks some kind of owner, so a rule would return nothing.
pub(super) const PODS_MIN: usize = (OTHER_OWNERS.len() + 1) * REPLICAS;
/// The rounds that fill the five minutes over which rules compute rates.
pub(super) const ROUNDS_MIN: usize = 10;
const PODS_PER_MACHINE: usize = 30;
const REPLICAS: usize = 5;
/// Each deployment is rolled out once in this many rounds, which are three hours.
const ROLLOUT_ROUNDS: usize = 360;
/// Of this many workloads, one has each of [`OTHER_OWNERS`], and the rest are deployments. The number is prime, so that
/// the owners are spread over all namespaces.
const OWNER_CYCLE: usize = 41;

/// What owns a pod, what owns that in turn, and the `workload_type` that the recording rules derive from both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Owner {
    pub kind: &'static str,
    pub parent_kind: &'static str,
    pub workload_type: &'static str,
}

const DEPLOYMENT: Owner = Owner { kind: "ReplicaSet", parent_kind: "Deployment", workload_type: "deployment" };
const OTHER_OWNERS: [Owner; 7] = [
    Owner { kind: "StatefulSet", parent_kind: "", workload_type: "statefulset" },
    Owner { kind: "DaemonSet", parent_kind: "", workload_type: "daemonset" },
    Owner { kind: "ReplicaSet", parent_kind: "", workload_type: "replicaset" },
    Owner { kind: "Job", parent_kind: "", workload_type: "job" },
    Owner { kind: "Job", parent_kind: "CronJob", workload_type: "CronJob" },
    Owner { kind: "Node", parent_kind: "", workload_type: "staticpod" },
    Owner { kind: "", parent_kind: "", workload_type: "barepod" },
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Pod {
    /// The random number from which the pod's identifiers are derived.
    pub key: u64,
    pub name: String,
    pub namespace: String,
    pub workload: String,
    pub owner: Owner,
    pub owner_name: String,
    pub replica: usize,
    pub machine: usize,
    pub has_sidecar: bool,
    /// Why the pod is not ready. A few pods are not, so that the alerting rules return something.
    pub waiting_reason: Option<&'static str>,
    pub rounds: Range<usize>,
}

pub(super) fn machines(pods: usize) -> usize {
    pods.div_ceil(PODS_PER_MACHINE)
}

pub(super) fn address(machine: usize) -> String {
    format!("10.0.{}.{}", machine / 250, machine % 250 + 1)
}

pub(super) fn node_name(machine: usize) -> String {
    format!("ip-{}.eu-west-1.compute.internal", address(machine).replace('.', "-"))
}

pub(super) fn namespace_name(index: usize) -> String {
    format!("team-{:02}", index % NAMESPACES)
}

/// Returns all pods that ever exist. In each round, `count` of them are running.
pub(super) fn schedule(count: usize, rounds: usize, seed: u64) -> Vec<Pod> {
    let mut pods = Vec::new();
    for slot in 0..count {
        let index = slot / REPLICAS;
        let replica = slot % REPLICAS;
        let workload_key = mix(seed, index as u64);
        let owner = OTHER_OWNERS.get(index % OWNER_CYCLE).copied().unwrap_or(DEPLOYMENT);
        let first_rollout = if owner == DEPLOYMENT { 1 + workload_key as usize % ROLLOUT_ROUNDS } else { rounds };
        let mut start = 0;
        for end in (first_rollout..rounds).step_by(ROLLOUT_ROUNDS).chain([rounds]) {
            let revision_key = mix(workload_key, start as u64);
            let key = mix(revision_key, replica as u64);
            let workload = format!("service-{index}");
            let owner_name = format!("{workload}-{:010x}", revision_key >> 24);
            pods.push(Pod {
                key,
                name: format!("{owner_name}-{:04x}{replica}", key >> 48),
                namespace: namespace_name(index),
                workload,
                owner,
                owner_name,
                replica,
                machine: key as usize % machines(count),
                has_sidecar: mix(workload_key, u64::MAX) < u64::MAX / 4,
                waiting_reason: ["CrashLoopBackOff", "ImagePullBackOff"].get(slot % 100).copied(),
                rounds: start..end,
            });
            start = end;
        }
    }
    pods
}

/// Returns the pods that a user looks at, in random order. They belong to deployments, are still running, and are old
/// enough to have rates. If possible, the first comes from a rollout, because its results are the ones compared.
pub(super) fn viewed(mut pods: Vec<Pod>, rounds: usize) -> Vec<Pod> {
    pods.retain(|pod| pod.owner == DEPLOYMENT && pod.rounds.end == rounds && pod.rounds.len() >= ROUNDS_MIN);
    pods.sort_by_key(|pod| pod.key);
    if let Some(at) = pods.iter().position(|pod| pod.rounds.start > 0) {
        pods.swap(0, at);
    }
    pods
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seed_determines_the_pods() {
        assert_eq!(schedule(100, 90, 1), schedule(100, 90, 1));
        assert_ne!(schedule(100, 90, 1), schedule(100, 90, 2));
    }

    #[test]
    fn rollouts_keep_the_number_of_running_pods() {
        let pods = schedule(100, 800, 1);
        assert!((0..800).all(|round| pods.iter().filter(|pod| pod.rounds.contains(&round)).count() == 100));
    }

    #[test]
    fn a_third_of_the_deployments_is_rolled_out_in_an_hour() {
        let pods = schedule(15_000, 120, 1);
        let deployed = pods.iter().filter(|pod| pod.owner == DEPLOYMENT && pod.rounds.start == 0).count();
        let share = (pods.len() - 15_000) as f64 / deployed as f64;
        assert!((0.30..0.37).contains(&share), "{share}");
    }

    #[test]
    fn the_first_viewed_pod_comes_from_a_rollout() {
        let pods = viewed(schedule(1_500, 90, 1), 90);
        assert!(pods[0].rounds.start > 0);
        assert!(pods.iter().all(|pod| pod.rounds.contains(&80) && pod.rounds.contains(&89)));
    }
}

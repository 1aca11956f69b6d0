//! Gives the pods, machines and namespaces their series, and encodes those as remote write requests.
//! Labels are written as `name=value` pairs with spaces between them. A later pair overrides an earlier one.

use std::collections::BTreeMap;
use std::ops::Range;

use anyhow::Result;
use bytes::Bytes;
use pharos_model::LabelSet;
use pharos_model::sample::stale_nan;

use super::metrics::Shape::{Constant, Counter, FractionalCounter, Gauge};
use super::metrics::{self, MACHINE_BYTES, MACHINE_CORES, Metric, Shape};
use super::pods::{NAMESPACES, Pod, address, namespace_name, node_name};
use crate::versus::data::{label_fields, mix, series_fields};

/// The value of the `cluster` label.
pub(super) const CLUSTER: &str = "production";
const STATE: &str = "job=kube-state-metrics instance=10.64.0.7:8443 container=kube-rbac-proxy-main";
const ONE: Shape = Constant(1.0);

struct Series {
    /// The encoded labels.
    labels: Box<[u8]>,
    label_set: LabelSet,
    shape: Shape,
    rounds: Range<usize>,
}

/// All series of a Kubernetes cluster.
pub(super) struct Cluster {
    series: Vec<Series>,
    seed: u64,
}

impl Cluster {
    pub(super) fn new(pods: &[Pod], machines: usize, rounds: usize, seed: u64) -> Self {
        let mut cluster = Self { series: Vec::new(), seed };
        for pod in pods {
            cluster.add_pod(pod);
            cluster.add_owners(pod);
            cluster.add_container(pod, &pod.workload, 1);
            if pod.has_sidecar {
                cluster.add_container(pod, "istio-proxy", 2);
            }
        }
        (0..machines).for_each(|machine| cluster.add_machine(machine, &(0..rounds)));
        cluster.add_totals(machines as f64, &(0..rounds));
        cluster
    }

    pub(super) fn series(&self) -> usize {
        self.series.len()
    }

    /// Returns the series that targets expose, which are those that no rule records, with the rounds in which they exist.
    pub(super) fn scraped(&self) -> impl Iterator<Item = (&LabelSet, Shape, &Range<usize>)> {
        let all = self.series.iter().map(|series| (&series.label_set, series.shape, &series.rounds));
        all.filter(|(labels, ..)| !labels.get_or_empty("__name__").contains(':'))
    }

    /// Returns the number of samples in the first `rounds` rounds, including staleness markers.
    pub(super) fn samples(&self, rounds: usize) -> usize {
        self.series.iter().map(|series| series.rounds.len() + usize::from(series.rounds.end < rounds)).sum()
    }

    /// Returns the compressed requests that carry the samples of one round.
    pub(super) fn round(&self, round: usize, ts: i64, samples_per_request: usize) -> Result<Vec<Bytes>> {
        let request = |samples: &[(&[u8], f64)]| {
            let mut body = Vec::new();
            samples.iter().for_each(|(labels, value)| series_fields(&mut body, labels, [(ts, *value)]));
            Ok(snap::raw::Encoder::new().compress_vec(&body)?.into())
        };
        self.values(round).chunks(samples_per_request.max(1)).map(request).collect()
    }

    /// Returns the labels and values of a round. A series ends with a staleness marker, as it does in Prometheus.
    fn values(&self, round: usize) -> Vec<(&[u8], f64)> {
        let mut values = Vec::new();
        for (at, series) in self.series.iter().enumerate() {
            if series.rounds.contains(&round) {
                let value = series.shape.value(mix(self.seed, at as u64), round - series.rounds.start);
                values.push((&*series.labels, value));
            } else if series.rounds.end == round {
                values.push((&*series.labels, stale_nan()));
            }
        }
        values
    }

    fn add(&mut self, rounds: &Range<usize>, labels: &str, metrics: &[Metric]) {
        for &(metric, shape) in metrics {
            let text = format!("cluster={CLUSTER} {labels} __name__={metric}");
            let pairs = text.split(' ').map(|pair| pair.split_once('=').expect("a label is written as name=value"));
            let mut sorted = BTreeMap::<&str, &str>::new();
            sorted.extend(pairs);
            sorted.retain(|_, value| !value.is_empty());
            let label_set = LabelSet::from_pairs(sorted.clone());
            let labels = label_fields(sorted).into();
            self.series.push(Series { labels, label_set, shape, rounds: rounds.clone() });
        }
    }

    fn add_pod(&mut self, pod: &Pod) {
        let rounds = &pod.rounds;
        let state = state_labels(pod);
        let node = node_name(pod.machine);
        let cgroup = cadvisor_labels(pod, "");
        let id = container_id(pod, 0);
        self.add(rounds, &cgroup, metrics::CGROUP);
        let sandbox = cadvisor_labels(pod, &format!("/cri-containerd-{id}.scope"));
        let network = format!("{sandbox} name={id} image=registry.k8s.io/pause:3.10 interface=eth0");
        self.add(rounds, &network, metrics::POD_NETWORK);
        self.add(rounds, &state, metrics::POD_STATUS);
        let ready = if pod.waiting_reason.is_none() { "true" } else { "false" };
        for condition in ["true", "false", "unknown"] {
            let value = Constant(f64::from(u8::from(condition == ready)));
            self.add(rounds, &format!("{state} condition={condition}"), &[("kube_pod_status_ready", value)]);
        }
        let [a, b, ..] = pod.key.to_be_bytes();
        let info = format!(
            "{state} node={node} host_ip={} pod_ip=10.65.{a}.{b} host_network=false \
             created_by_kind={} created_by_name={}",
            address(pod.machine),
            pod.owner.kind,
            pod.owner_name
        );
        self.add(rounds, &info, &[("kube_pod_info", ONE)]);
        self.add(rounds, &format!("{} node={node}", pod_labels(pod)), &[("node_namespace_pod:kube_pod_info:", ONE)]);
        if let Some(reason) = pod.waiting_reason {
            let labels = format!("{state} container={} reason={reason}", pod.workload);
            self.add(rounds, &labels, &[("kube_pod_container_status_waiting_reason", ONE)]);
        }
    }

    fn add_owners(&mut self, pod: &Pod) {
        let Pod { rounds, namespace, workload, owner, owner_name, .. } = pod;
        let owned_by = |kind: &str, name: &str| match kind {
            "" => "owner_kind=".to_owned(),
            _ => format!("owner_kind={kind} owner_name={name} owner_is_controller=true"),
        };
        let labels = format!("{} {}", state_labels(pod), owned_by(owner.kind, owner_name));
        self.add(rounds, &labels, &[("kube_pod_owner", ONE)]);
        let labels = format!("{} workload={workload} workload_type={}", pod_labels(pod), owner.workload_type);
        self.add(rounds, &labels, &[("namespace_workload_pod:kube_pod_owner:relabel", ONE)]);
        let (metric, label) = match (owner.kind, pod.replica) {
            ("ReplicaSet", 0) => ("kube_replicaset_owner", "replicaset"),
            ("Job", 0) => ("kube_job_owner", "job_name"),
            _ => return,
        };
        let parent = owned_by(owner.parent_kind, workload);
        self.add(rounds, &format!("{STATE} namespace={namespace} {label}={owner_name} {parent}"), &[(metric, ONE)]);
    }

    fn add_container(&mut self, pod: &Pod, container: &str, number: u64) {
        let rounds = &pod.rounds;
        let id = container_id(pod, number);
        let node = node_name(pod.machine);
        let image = format!("registry.example.com/platform/{container}:v1.{}.0", rounds.start);
        let cgroup = cadvisor_labels(pod, &format!("/cri-containerd-{id}.scope"));
        let usage = format!("{cgroup} container={container} name={id} image={image}");
        for table in [metrics::CGROUP, metrics::CONTAINER_USAGE, metrics::RECORDED_MEMORY] {
            self.add(rounds, &usage, table);
        }
        let throttled = Counter(if pod.waiting_reason.is_some() { 180.0 } else { 6.0 });
        self.add(rounds, &usage, &[("container_cpu_cfs_throttled_periods_total", throttled)]);
        self.add(rounds, &format!("{} container={container} node={node}", pod_labels(pod)), metrics::RECORDED_CPU);
        let state = format!("{} container={container}", state_labels(pod));
        self.add(rounds, &format!("{state} node={node} resource=cpu unit=core"), metrics::CONTAINER_CPU);
        self.add(rounds, &format!("{state} node={node} resource=memory unit=byte"), metrics::CONTAINER_MEMORY);
        self.add(rounds, &state, &[("kube_pod_container_status_restarts_total", Constant(0.0))]);
        let info = format!("{state} image={image} image_spec={image} container_id=containerd://{id}");
        self.add(rounds, &info, &[("kube_pod_container_info", ONE)]);
    }

    fn add_machine(&mut self, machine: usize, rounds: &Range<usize>) {
        let node = node_name(machine);
        let pod = format!("namespace=monitoring pod=node-exporter-{machine:05}");
        self.add(rounds, &format!("{STATE} node={node}"), metrics::MACHINE);
        self.add(rounds, &format!("{pod} node={node}"), &[("node_namespace_pod:kube_pod_info:", ONE)]);
        let exporter = format!("{pod} job=node-exporter instance={node}");
        self.add(rounds, &exporter, &[("node_memory_MemTotal_bytes", Constant(MACHINE_BYTES))]);
        for cpu in 0..MACHINE_CORES {
            let labels = format!("{exporter} cpu={cpu} mode=idle");
            self.add(rounds, &labels, &[("node_cpu_seconds_total", FractionalCounter(18.0))]);
        }
    }

    /// Adds the series of the namespaces and of the whole cluster. The namespaces request all of its capacity, so that
    /// the alerts on overcommitment return something.
    fn add_totals(&mut self, machines: f64, rounds: &Range<usize>) {
        let share = machines / NAMESPACES as f64;
        let cores = share * MACHINE_CORES as f64;
        let bytes = share * MACHINE_BYTES;
        let sums = [
            ("namespace_cpu:kube_pod_container_resource_requests:sum", Constant(cores)),
            ("namespace_cpu:kube_pod_container_resource_limits:sum", Constant(2.0 * cores)),
            ("namespace_memory:kube_pod_container_resource_requests:sum", Constant(bytes)),
            ("namespace_memory:kube_pod_container_resource_limits:sum", Constant(2.0 * bytes)),
        ];
        for namespace in (0..NAMESPACES).map(namespace_name) {
            self.add(rounds, &format!("namespace={namespace}"), &sums);
            self.add(rounds, &format!("{STATE} namespace={namespace} resourcequota=quota type=hard"), metrics::QUOTAS);
        }
        let totals = [
            ("cluster:node_cpu:ratio_rate5m", Gauge(0.4)),
            (":node_memory_MemAvailable_bytes:sum", Shape::Bytes(machines * MACHINE_BYTES / 2.0)),
        ];
        self.add(rounds, "namespace=", &totals);
    }
}

fn pod_labels(pod: &Pod) -> String {
    format!("namespace={} pod={}", pod.namespace, pod.name)
}

fn state_labels(pod: &Pod) -> String {
    format!("{STATE} {} uid={}", pod_labels(pod), uid(pod))
}

/// Returns the labels of the cgroup `child` of a pod, or of the pod's own cgroup if `child` is empty.
fn cadvisor_labels(pod: &Pod, child: &str) -> String {
    format!(
        "job=kubelet metrics_path=/metrics/cadvisor endpoint=https-metrics service=kubelet instance={}:10250 \
         node={} {} id=/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod{}.slice{child}",
        address(pod.machine),
        node_name(pod.machine),
        pod_labels(pod),
        uid(pod).replace('-', "_")
    )
}

fn uid(pod: &Pod) -> String {
    let digits = format!("{:016x}{:016x}", mix(pod.key, 100), mix(pod.key, 101));
    [&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]].join("-")
}

fn container_id(pod: &Pod, number: u64) -> String {
    [0, 1, 2, 3].map(|part| format!("{:016x}", mix(pod.key, number * 4 + part))).concat()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::pods::{machines, schedule};
    use super::*;

    fn cluster(pods: usize) -> Cluster {
        Cluster::new(&schedule(pods, 90, 1), machines(pods), 90, 1)
    }

    #[test]
    fn the_default_cluster_has_about_104_000_distinct_series() {
        let cluster = cluster(1_500);
        let distinct: BTreeSet<&[u8]> = cluster.series.iter().map(|series| &*series.labels).collect();
        assert_eq!(distinct.len(), cluster.series());
        assert!((103_000..105_000).contains(&distinct.len()), "{}", distinct.len());
    }

    #[test]
    fn each_series_that_ends_gets_one_staleness_marker() {
        let cluster = cluster(100);
        let values: Vec<f64> = (0..90).flat_map(|round| cluster.values(round)).map(|(_, value)| value).collect();
        let ended = cluster.series.iter().filter(|series| series.rounds.end < 90).count();
        assert!(ended > 0);
        assert_eq!(values.iter().filter(|value| value.is_nan()).count(), ended);
        assert_eq!(values.len(), cluster.samples(90));
    }
}

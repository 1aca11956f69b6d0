//! The metrics of cAdvisor, kube-state-metrics and kube-prometheus's recording rules, and how their values change.
//! Recorded series are generated like all others, so their values do not follow from those of their sources.

use self::Shape::{Bytes, Constant, Counter, FractionalCounter, Gauge};
use crate::versus::data::mix;

/// The name of a metric followed by further labels, as in `name label=value`, and the shape of its values.
pub(super) type Metric = (&'static str, Shape);

pub(super) const GIB: f64 = 1_073_741_824.0;
pub(super) const MACHINE_CORES: usize = 16;
pub(super) const MACHINE_BYTES: f64 = 64.0 * GIB;
const PAGE_BYTES: f64 = 4096.0;
/// Counters start as if they were this many rounds old, because versions of Prometheus differ in how they extrapolate
/// a counter that is close to zero.
const COUNTER_AGE_MIN: usize = 10;

/// How the values of a series change. Counters have their typical increase per round, and gauges their typical value.
#[derive(Clone, Copy, Debug)]
pub(super) enum Shape {
    Constant(f64),
    Counter(f64),
    FractionalCounter(f64),
    Gauge(f64),
    /// A gauge that counts whole pages of memory.
    Bytes(f64),
}

impl Shape {
    /// Returns the value of the series with the random number `key`, `age` rounds after its first sample.
    pub(super) fn value(self, key: u64, age: usize) -> f64 {
        let fraction = |number: u64| (number >> 11) as f64 / (1_u64 << 53) as f64;
        let scale = 0.75 + fraction(key) / 2.0;
        let noise = fraction(mix(key, age as u64));
        let total = scale * ((COUNTER_AGE_MIN + age) as f64 + noise / 2.0);
        let level = scale * (1.0 + noise / 50.0);
        match self {
            Constant(value) => value,
            Counter(increase) => (increase * total).floor(),
            FractionalCounter(increase) => (increase * total * 1e9).floor() / 1e9,
            Gauge(value) => value * level,
            Bytes(value) => (value * level / PAGE_BYTES).floor() * PAGE_BYTES,
        }
    }
}

/// cAdvisor reports these for each container, and for the cgroup of each pod.
pub(super) const CGROUP: &[Metric] = &[
    ("container_cpu_usage_seconds_total cpu=total", FractionalCounter(6.0)),
    ("container_memory_working_set_bytes", Bytes(GIB)),
    ("container_memory_rss", Bytes(0.8 * GIB)),
    ("container_memory_cache", Bytes(0.3 * GIB)),
    ("container_memory_swap", Constant(0.0)),
];
pub(super) const CONTAINER_USAGE: &[Metric] = &[
    ("container_cpu_cfs_periods_total", Counter(300.0)),
    // Dashboards apply `ceil` to the rates of these two. With whole counts, a rate could be a whole number, and the
    // result would then depend on the last bit of a sum.
    ("container_fs_reads_total device=/dev/nvme0n1", FractionalCounter(100.0)),
    ("container_fs_writes_total device=/dev/nvme0n1", FractionalCounter(200.0)),
    ("container_fs_reads_bytes_total device=/dev/nvme0n1", Counter(1e6)),
    ("container_fs_writes_bytes_total device=/dev/nvme0n1", Counter(2e6)),
];
pub(super) const POD_NETWORK: &[Metric] = &[
    ("container_network_receive_bytes_total", Counter(3e6)),
    ("container_network_transmit_bytes_total", Counter(2e6)),
    ("container_network_receive_packets_total", Counter(4e3)),
    ("container_network_transmit_packets_total", Counter(3e3)),
    ("container_network_receive_packets_dropped_total", Constant(0.0)),
    ("container_network_transmit_packets_dropped_total", Constant(0.0)),
];
pub(super) const POD_STATUS: &[Metric] = &[
    ("kube_pod_created", Constant(1.7e9)),
    ("kube_pod_start_time", Constant(1.7e9)),
    ("kube_pod_status_phase phase=Pending", Constant(0.0)),
    ("kube_pod_status_phase phase=Running", Constant(1.0)),
    ("kube_pod_status_phase phase=Succeeded", Constant(0.0)),
    ("kube_pod_status_phase phase=Failed", Constant(0.0)),
    ("kube_pod_status_phase phase=Unknown", Constant(0.0)),
];
pub(super) const CONTAINER_CPU: &[Metric] = &[
    ("kube_pod_container_resource_requests", Constant(0.5)),
    ("kube_pod_container_resource_limits", Constant(1.0)),
    ("cluster:namespace:pod_cpu:active:kube_pod_container_resource_requests", Constant(0.5)),
    ("cluster:namespace:pod_cpu:active:kube_pod_container_resource_limits", Constant(1.0)),
];
pub(super) const CONTAINER_MEMORY: &[Metric] = &[
    ("kube_pod_container_resource_requests", Constant(2.0 * GIB)),
    ("kube_pod_container_resource_limits", Constant(4.0 * GIB)),
    ("cluster:namespace:pod_memory:active:kube_pod_container_resource_requests", Constant(2.0 * GIB)),
    ("cluster:namespace:pod_memory:active:kube_pod_container_resource_limits", Constant(4.0 * GIB)),
];
pub(super) const RECORDED_CPU: &[Metric] = &[
    ("node_namespace_pod_container:container_cpu_usage_seconds_total:sum_rate5m", Gauge(0.2)),
    ("node_namespace_pod_container:container_cpu_usage_seconds_total:sum_irate", Gauge(0.2)),
];
pub(super) const RECORDED_MEMORY: &[Metric] = &[
    ("node_namespace_pod_container:container_memory_working_set_bytes", Bytes(GIB)),
    ("node_namespace_pod_container:container_memory_rss", Bytes(0.8 * GIB)),
    ("node_namespace_pod_container:container_memory_cache", Bytes(0.3 * GIB)),
    ("node_namespace_pod_container:container_memory_swap", Constant(0.0)),
];
pub(super) const MACHINE: &[Metric] = &[
    ("kube_node_status_capacity resource=cpu unit=core", Constant(MACHINE_CORES as f64)),
    ("kube_node_status_capacity resource=memory unit=byte", Constant(MACHINE_BYTES)),
    ("kube_node_status_allocatable resource=cpu unit=core", Constant(MACHINE_CORES as f64 - 0.5)),
    ("kube_node_status_allocatable resource=memory unit=byte", Constant(MACHINE_BYTES - GIB)),
];
pub(super) const QUOTAS: &[Metric] = &[
    ("kube_resourcequota resource=requests.cpu", Constant(1e3)),
    ("kube_resourcequota resource=limits.cpu", Constant(2e3)),
    ("kube_resourcequota resource=requests.memory", Constant(4e3 * GIB)),
    ("kube_resourcequota resource=limits.memory", Constant(8e3 * GIB)),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_never_reset() {
        for shape in [Counter(6.0), FractionalCounter(6.0)] {
            for key in (0..100).map(|series| mix(1, series)) {
                assert!((0..90).all(|age| shape.value(key, age) < shape.value(key, age + 1)));
            }
        }
    }
}

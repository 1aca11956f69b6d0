"""What the exporters of a small, healthy Kubernetes cluster report, as far as the rules of kube-prometheus read it.

Most rules compare one target with another, or a part with its sum, so they fire if some of these series go missing.
"""

import time

NODES = 3
BEGAN = time.time()


def line(name, value, **labels):
    return name + "{" + ",".join(f'{label}="{text}"' for label, text in labels.items()) + f"}} {value}\n"


def counter(name, per_second, **labels):
    return line(name, int(time.time() - BEGAN) * per_second, **labels)


def pod(node):
    return {"namespace": "shop", "pod": f"web-{node}"}


def kube_state_metrics():
    lines = []
    for at in range(NODES):
        node = f"node-{at}"
        lines += [line("kube_node_info", 1, node=node), line("kube_node_spec_unschedulable", 0, node=node)]
        lines += [line("kube_node_status_condition", 1, node=node, condition="Ready", status="true")]
        lines += [line("kube_node_status_capacity", 110, node=node, resource="pods")]
        lines += [line("kube_pod_info", 1, node=node, **pod(at)), line("kube_pod_status_ready", 1, condition="true", **pod(at))]
        lines += [line("kube_pod_status_phase", 1, phase="Running", **pod(at))]
        for resource, amount in [("cpu", 4), ("memory", 2**33)]:
            lines += [line("kube_node_status_allocatable", amount, node=node, resource=resource)]
            lines += [line("kube_pod_container_resource_requests", amount / 2, container="web", node=node, resource=resource, **pod(at))]
    for name in ["spec_replicas", "status_replicas_available", "status_replicas_updated", "metadata_generation", "status_observed_generation"]:
        lines += [line(f"kube_deployment_{name}", NODES, namespace="shop", deployment="web")]
    return "".join(lines)


def kubelet(at):
    claim = {"namespace": "shop", "persistentvolumeclaim": f"data-{at}"}
    lines = [line("kubelet_node_name", 1, node=f"node-{at}"), line("kubelet_running_pods", 2), line("kubernetes_build_info", 1, git_version="v1.34.3")]
    lines += [line(f"kubelet_volume_stats_{name}_bytes", size, **claim) for name, size in [("capacity", 100), ("used", 40), ("available", 60)]]
    lines += [counter("kubelet_pleg_relist_duration_seconds_bucket", 1, le=bound) for bound in ["0.1", "30", "+Inf"]]
    return "".join(lines)


def cadvisor(at):
    container = {"container": "web", "image": "web", **pod(at)}
    rates = [("usage_seconds", 1), ("cfs_periods", 10), ("cfs_throttled_periods", 2)]
    lines = [counter(f"container_cpu_{name}_total", rate, **container) for name, rate in rates]
    return "".join(lines) + line("container_memory_working_set_bytes", 2**30, **container)


def apiserver():
    lines = []
    for verb in ["GET", "POST"]:
        call = {"verb": verb, "scope": "resource", "resource": "pods"}
        lines += [counter("apiserver_request_total", rate, code=code, **call) for code, rate in [("200", 1000), ("500", 1)]]
        lines += [counter("apiserver_request_sli_duration_seconds_count", 1000, **call)]
        lines += [counter("apiserver_request_sli_duration_seconds_bucket", 1000, le=bound, **call) for bound in ["1", "5", "30", "+Inf"]]
    lines += [counter("apiserver_request_terminations_total", 1)]
    lines += [counter("rest_client_requests_total", rate, code=code) for code, rate in [("200", 1000), ("500", 1)]]
    return "".join(lines)

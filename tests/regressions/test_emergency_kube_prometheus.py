"""The rules of kube-prometheus during an emergency evaluation. `PHAROS_KUBE_PROMETHEUS` names the folder of its manifests."""

import os
import re
import tarfile
import time
from pathlib import Path

import healthy_cluster
import pytest
from alerts import Receiver, serving
from mocks import Response, mock_fixture  # noqa: F401
from outages import ANNOTATION, PATIENCE, exposition, job, kill, notifications, revive, rules_of, start, wait_for_evaluations
from samples import query
from servers import eventually

CPU_USAGE = "node_namespace_pod_container:container_cpu_usage_seconds_total:sum_rate5m"


def rule_file():
    """Without their `for`, one false evaluation is notified. A new cluster notifies only once it has evaluated every group."""
    files = sorted(Path(os.environ["PHAROS_KUBE_PROMETHEUS"]).glob("*-prometheusRule.yaml"))
    groups = "".join(file.read_text().partition("\n  groups:\n")[2] for file in files)
    return "groups:\n" + re.sub(r"(?m)^ +for: \w+\n", "", groups).replace("interval: 3m", "interval: 15s")


def kubernetes_jobs(mock):
    jobs = [job("kube-state-metrics", mock(lambda _: exposition(healthy_cluster.kube_state_metrics())), 1)]
    jobs.append(job("apiserver", mock(lambda _: exposition(healthy_cluster.apiserver())), 2))
    for path, expose in [("/metrics", healthy_cluster.kubelet), ("/metrics/cadvisor", healthy_cluster.cadvisor)]:
        exporter = mock(lambda request, expose=expose: exposition(expose(int(request.path[1:]))))
        jobs.append(job(expose.__name__, exporter, healthy_cluster.NODES))
        for target in jobs[-1]["static_configs"]:
            target["labels"] |= {"job": "kubelet", "metrics_path": path}
    return jobs


@pytest.mark.long
def test_the_rules_of_kube_prometheus_notify_only_the_real_fault(group, pharos, mock):
    with tarfile.open(Path(os.environ["PHAROS_SCRAPES"]) / "node_exporter-240x2s.tar.xz") as archive:
        recorded = archive.extractfile("./s_0013.txt").read()
    down = set()
    jobs = [job("node-exporter", mock(lambda _: exposition(recorded)), 3)]
    jobs += kubernetes_jobs(mock)
    for name in ["kube-scheduler", "kube-controller-manager", "kube-proxy"]:
        jobs.append(job(name, mock(lambda _, name=name: Response(503 if name in down else 200)), 2))
    with serving(Receiver()) as receiver:
        survivor, *dead = start(group, pharos, receiver, jobs, rule_file(), interval="15s")
        wait_for_evaluations(survivor, "TargetDown", 3)
        eventually("the recorded fault is notified", lambda: len(receiver.notified("NodeClockNotSynchronising", "firing")) == 3, PATIENCE)
        receiver.wait_until_notified("Watchdog", "firing")
        for series in ["apiserver_request:burnrate5m", "namespace_cpu:kube_pod_container_resource_requests:sum", CPU_USAGE]:
            eventually(f"{series} is recorded", lambda: query(survivor, series), PATIENCE)
        before = len(notifications(receiver))
        kill(dead)
        killed_at = time.monotonic()
        down.add("kube-scheduler")
        eventually("the fault is notified", lambda: receiver.notified("TargetDown", "firing"), PATIENCE)
        print(f"notified after {time.monotonic() - killed_at:.0f} s")
        wait_for_evaluations(survivor, "TargetDown", 3)
        print({name: rule["lastError"] for name, rule in rules_of(survivor).items() if rule["health"] == "err"})
        revive(dead)
        wait_for_evaluations(survivor, "TargetDown", 3)
        new = notifications(receiver)[before:]
        assert [it for it in new if it["labels"].get("job") != "kube-scheduler"] == []
        assert all(it["status"] == "firing" and ANNOTATION in it["annotations"] for it in new)

"""The life of one release under continuous writes, queries and alerts. Each test continues where the one before it has ended."""

import hashlib
import json
import os
import subprocess
import time
from pathlib import Path

import pytest
from client import Client, Protocol
from cluster import wait_until
from release import CHART, NODES, TIMEOUT, Release

# Longer than a pod takes to stop once it has the permission.
DRAIN_SECONDS = 40


@pytest.fixture(scope="module")
def release(api, shop):
    release = Release(api, "monitoring")
    if os.environ["RELEASED"]:
        release.install(Path(os.environ["WORK"]) / "released/deploy/helm/pharos", "released", **shop.values())
    else:
        release.install(CHART, "new", **shop.values())
    yield release
    release.remove()


def members(client):
    return client.data("/api/v1/status/cluster")["nodes"]


def scale_down(release, client):
    release.upgrade(replicas=3)
    release.kubectl("delete", "persistentvolumeclaim", "data-pharos-3")
    assert len(members(client)) == 3


def scale_up(release, client):
    release.upgrade(replicas=4)
    wait_until("the new node has replicas", lambda: [node["replicas"] > 0 for node in members(client)] == [True] * 4)


def refuse_rollback(release):
    """Tries to go back to the revision with three pods, and then frees the release as the manual says."""
    pods, deployed = release.pod_uids(), release.deployed_revision()
    refused = release.attempt("helm", "rollback", "pharos", deployed - 1, TIMEOUT)
    assert refused.returncode != 0 and "pharos-check-size" in refused.stderr, refused
    # The hook would fail as well if it could not reach the nodes.
    (log,) = release.api.folder.glob("machine-*/var/log/pods/*_pharos-check-size-*/*/0.log")
    assert "pharos-3" in log.read_text()
    release.run("helm", "rollback", "pharos", deployed, "--no-hooks")
    release.kubectl("delete", "job", "pharos-check-size", "--cascade=foreground")
    assert release.pod_uids() == pods


def test_an_installation_scrapes_and_alerts(step, client):
    with step():
        pass
    assert sorted(node["zone"] for node in members(client)) == [f"machine-{number}" for number in (1, 2, 3)]


def test_an_upgrade_replaces_the_sidecars(step, release, client):
    with step():
        release.upgrade(image={"tag": "new"})
        wait_until("the nodes read the objects", lambda: "prometheusRule/shop/shop" in json.dumps(client.data("/api/v1/rules")))
    assert [len(pod["spec"]["containers"]) for pod in release.pods().values()] == [1, 1, 1]


def test_a_drain_during_a_rolling_restart_keeps_the_quorum(step, release):
    """The restart begins with pharos-2, and the disruption budget does not hold it back. The volume of pharos-0 cannot move."""
    before, machine = release.pod_uids(), release.pods()["pharos-0"]["spec"]["nodeName"]
    with step():
        release.kubectl("drain", machine, "--delete-emptydir-data", "--skip-wait-for-delete-timeout=1", TIMEOUT)
        release.kubectl("rollout", "restart", "statefulset/pharos")
        time.sleep(DRAIN_SECONDS)
        release.kubectl("uncordon", machine)
        release.wait_for_rollout()
    assert not before & release.pod_uids()


@pytest.mark.parametrize("grace_seconds", [-1, 1], ids=["in turn", "at once"])
def test_the_deletion_of_all_pods_loses_nothing(step, release, grace_seconds):
    before = release.pod_uids()
    with step(is_outage=True):
        release.kubectl("delete", "pods", f"--selector={NODES}", f"--grace-period={grace_seconds}", TIMEOUT)
        release.wait_for_rollout()
    assert not before & release.pod_uids()


def test_a_new_pod_gets_replicas(step, release, client):
    with step():
        scale_up(release, client)


def test_a_rollback_to_fewer_pods_is_refused(step, release):
    with step():
        refuse_rollback(release)


def test_scaling_down_drains_and_removes_a_node(step, release, client):
    with step():
        scale_down(release, client)


def test_auth_yml_can_be_enforced(step, release, client):
    chart_token, client.token = (subprocess.check_output([os.environ["PHAROS"], "auth", "token"], text=True).strip() for _ in range(2))
    grants = [{"roles": ["operator"]}, {"roles": ["read", "write"], "tenants": ["anonymous"]}]
    identity = {"name": "tests", "token_sha256": hashlib.sha256(client.token.encode()).hexdigest(), "grants": grants}
    document = json.dumps({"mode": "enforce", "public_metrics": True, "identities": [identity]})
    with step():
        release.create_secret("pharos-operator", {"token": chart_token})
        release.upgrade(auth={"existingSecret": "pharos-operator"})
        status, body = client.ask("PUT", "/api/v1/config/documents/auth.yml?expected=0", document.encode())
        assert status == 200, body
    assert Client(client.address).ask("GET", "/api/v1/labels")[0] == 401


def test_tls_and_a_prefix_can_be_turned_on(step, release, client):
    authority, name = release.api.authority, "pharos.monitoring.svc"
    certificate, key = authority.issue("pharos", f"DNS:{name}")
    release.create_secret(
        "web", {"tls.crt": certificate.read_text(), "tls.key": key.read_text(), "ca.crt": authority.certificate.read_text()}
    )
    secure = Protocol("/pharos", authority.certificate, name)
    with step():
        client.protocols = [Protocol(), secure]
        release.upgrade(web={"externalUrl": "https://example.org/pharos", "tls": {"existingSecret": "web"}}, auth={"required": True})
        client.protocols = [secure]
        scraped = f'up{{job="pharos"}} == 1 and timestamp(up) > {time.time()}'
        wait_until("the nodes scrape each other", lambda: len(client.query(scraped)) == 3)


def test_the_hooks_work_with_tls_a_token_and_a_prefix(step, release, client):
    with step():
        scale_up(release, client)
        refuse_rollback(release)
        scale_down(release, client)

"""The life of one release under continuous writes, queries and alerts. Each test continues where the one before it has ended."""

import json
import os
import time
from pathlib import Path

import pytest
from client import Client, Protocol, new_token
from cluster import wait_until
from release import CHART, NODES, TIMEOUT, Release

# Longer than a pod takes to stop once it has the permission.
DRAIN_SECONDS = 40
PUSH = {"remoteWrite": True}


@pytest.fixture(scope="module")
def release(api, shop):
    release = Release(api, "monitoring")
    if os.environ["RELEASED"]:
        release.install(Path(os.environ["WORK"]) / "released/deploy/helm/pharos", "released", **shop.values())
    else:
        release.install(CHART, "new", push=PUSH, **shop.values())
    yield release
    release.remove()


@pytest.fixture(scope="module")
def client(release):
    return Client(release.service_address())


def members(client):
    return client.data("/api/v1/status/cluster")["nodes"]


def test_an_installation_scrapes_and_alerts(step, client):
    with step():
        pass
    assert sorted(node["zone"] for node in members(client)) == [f"machine-{number}" for number in (1, 2, 3)]


def test_an_upgrade_keeps_the_rules_and_leaves_no_sidecars(step, release, client):
    with step():
        release.upgrade(image={"tag": "new"}, push=PUSH)
        wait_until("the nodes read the objects", lambda: "prometheusRule/shop/shop" in json.dumps(client.data("/api/v1/rules")))
    assert [len(pod["spec"]["containers"]) for pod in release.pods().values()] == [1, 1, 1]


def test_admin_routes_need_the_generated_token_except_in_a_pod(release, client):
    path = "/api/v1/status/retention"
    assert client.ask("GET", path)[0] == 401
    assert client.ask("GET", path, headers={"Authorization": f"Bearer {release.generated_token()}"})[0] == 200
    release.kubectl("exec", "pharos-0", "--", "/bin/pharos", "store", "retention")


def test_a_drain_during_a_rolling_restart_keeps_the_quorum(step, release):
    """The restart begins with pharos-2, and the disruption budget does not hold it back. The volume of pharos-0 cannot move."""
    before, machine = release.pod_uids(), release.pods()["pharos-0"]["spec"]["nodeName"]
    with step():
        release.kubectl("drain", machine, "--delete-emptydir-data", "--skip-wait-for-delete-timeout=1", TIMEOUT)
        release.kubectl("rollout", "restart", "statefulset/pharos")
        time.sleep(DRAIN_SECONDS)
        waiting = {pod["metadata"]["uid"] for pod in release.pods().values() if "deletionTimestamp" in pod["metadata"]}
        assert waiting & before, "one of the two pods must still wait for its permission to stop"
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


def test_tls_a_prefix_and_auth_yml_can_be_turned_on(step, release, client):
    secure = Protocol("/pharos", release.api.authority.certificate, "pharos.monitoring.svc")
    web = {"externalUrl": "https://example.org/pharos", "tls": {"existingSecret": release.create_certificate(secure.server_name)}}
    operator_token = new_token()
    release.create_secret("pharos-operator", {"token": operator_token})
    with step():
        client.protocols = [Protocol(), secure]
        release.upgrade(web=web, auth={"existingSecret": "pharos-operator"})
        client.protocols = [secure]
        client.token = new_token()
        client.enforce_auth(operator_token)
        scraped = f'up{{job="pharos"}} == 1 and timestamp(up) > {time.time()}'
        wait_until("the nodes scrape each other", lambda: len(client.query(scraped)) == 3)
    assert client.ask("GET", "/api/v1/labels", headers={"Authorization": f"Bearer {new_token()}"})[0] == 401


# From here on, the hooks need the certificate, the prefix and the token.


def test_a_new_pod_gets_replicas(step, release, client):
    with step():
        release.upgrade(replicas=4)
        wait_until("the new node has replicas", lambda: [node["replicas"] > 0 for node in members(client)] == [True] * 4)


def test_a_rollback_to_fewer_pods_is_refused_and_the_release_can_be_freed(step, release):
    pods, deployed = release.pod_uids(), release.deployed_revision()
    with step():
        refused = release.attempt("helm", "rollback", "pharos", deployed - 1, TIMEOUT)
        assert refused.returncode != 0 and "pharos-check-size" in refused.stderr, refused
        # The hook would fail as well if it could not reach the nodes.
        (log,) = release.api.folder.glob("pods/*_pharos-check-size-*.log")
        assert "4 nodes hold replicas" in log.read_text()
        release.run("helm", "rollback", "pharos", deployed, "--no-hooks")
    assert release.pod_uids() == pods


def test_scaling_down_drains_and_removes_a_node(step, release, client):
    with step():
        release.upgrade(replicas=3)
        release.kubectl("delete", "persistentvolumeclaim", "data-pharos-3")
    assert len(members(client)) == 3

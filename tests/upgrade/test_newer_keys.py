"""No node of the release that `PHAROS_RELEASED` names gets a document that it cannot read. `make test-upgrade` runs it."""

import os

from conftest import group, pharos  # noqa: F401
from nodes import cluster
from servers import eventually

DOCUMENTS = {
    "limits.yml": "tenant_patterns: {'team-*': {ingestion_rate: 10}}",
    "views.yml": "views: {global: {label: tenant, tenant_patterns: ['team-*']}}",
    "auth.yml": "{mode: report, identities: [{name: a, user: a, tenant_label: team, fallback_tenant: t, grants: [{roles: [write], tenants: [t]}]}]}",
}


def test_patterns_and_labels_wait_until_all_nodes_are_upgraded(group, pharos):  # noqa: F811
    nodes = cluster(group, os.environ["PHAROS_RELEASED"], 3, "--cluster.partitions=2")

    def upgrade(node):
        node.kill()
        node.command[0] = pharos
        node.start()
        node.ready()

    def push(name):
        return nodes[0].ask("PUT", f"/api/v1/config/documents/{name}?expected=0", DOCUMENTS[name].encode())

    for node in nodes[:2]:
        upgrade(node)
    for name in DOCUMENTS:
        eventually(f"{name} is refused", lambda name=name: b"upgrade all nodes first" in push(name)[1], 30)
    assert nodes[2].data("/api/v1/config/documents")["documents"] == []

    upgrade(nodes[2])
    for name in DOCUMENTS:
        eventually(f"{name} is accepted", lambda name=name: push(name)[0] == 200, 60)

"""The manual's procedure for moving a cluster to another object store."""

import subprocess

from backup_copies import start_s3
from mocks import STATIC_KEYS, ListedStore, environment, mock_fixture  # noqa: F401
from nodes import cluster, start_with, status, store_of, wait_until_shipped
from samples import HOUR, ONE_PARTITION, QUICK_SEALS, START, metric, minutes, series, total, write
from servers import eventually


def test_a_cluster_moves_from_a_folder_to_s3_and_to_another_provider(group, pharos, mock):
    """The release used a copy whose last run was forgotten, lost the samples sealed since, and refused that run."""
    provider = environment(group.folder, mock(ListedStore()), **STATIC_KEYS)
    names = ("AWS_ENDPOINT_URL", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
    seaweed = provider | {name: value for name, value in start_s3(group).items() if name in names}
    nodes = cluster(group, pharos, 3, ONE_PARTITION, QUICK_SEALS, "--object-store.ship-interval=1s")

    def backup(variables, *words):
        done = subprocess.run([pharos, "backup", *words], env=variables, capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, done

    def seal(minute, sealed):
        write(nodes[0], series("m", minutes(minute, minute + 1)))
        eventually("the samples are sealed", lambda: sum(metric(node, "pharos_storage_samples_sealed_total") for node in nodes) >= sealed, 30)
        wait_until_shipped(nodes[0])

    def stop():
        for node in nodes:
            node.kill()

    def start(store, variables):
        for node in nodes:
            node.environment = variables
            start_with(node, f"--object-store={store}")
        for node in nodes:
            node.ready()

    def errors():
        return str(status(nodes[0])["nodes"])

    write(nodes[0], series("m", minutes(0, 6)))
    seal(66, 1)
    first = (seaweed, "copy", store_of(group), "s3://test/p")
    backup(*first)
    seal(67, 2)
    stop()
    backup(*first)
    start("s3://test/p", seaweed)
    seal(68, 1)

    second = (seaweed | {f"PHAROS_TO_{name}": provider[name] for name in names}, "copy", "s3://test/p", "s3://right/p")
    backup(*second)
    seal(69, 2)
    stop()
    start("s3://right/p", provider)
    eventually("every node reports the outdated store", lambda: errors().count("older than the disks") == 3, 30)
    backup(*second)
    eventually("the nodes use the store", lambda: "object_store_error" not in errors(), 30)
    seal(70, 1)
    assert [total(node, "count_over_time(m[1d])", START + 2 * HOUR) for node in nodes] == [11] * 3
    backup(provider, "verify", "s3://right/p", "--deep")

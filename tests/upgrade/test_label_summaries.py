"""This version adds label summaries to the store of the release that `PHAROS_RELEASED` names."""

import os

from conftest import group, pharos  # noqa: F401
from samples import MINUTE, QUICK_SEALS, SEAL_DELAY, START, metric, series, write
from servers import eventually

PARTITIONS = 4
PODS = 48
LIFETIME_MINUTES = 4
END = START + PODS * LIFETIME_MINUTES * MINUTE
# This retention merges twelve blocks and no more, so each partition keeps several files.
FLAGS = [f"--cluster.partitions={PARTITIONS}", QUICK_SEALS, "--storage.downsampling", "--storage.tsdb.retention.time=8h"]


def results(server):
    selectors = ['{pod="7"}', "m1", '{pod=~"3|40"}', '{pod=~"4.*"}', '{job="j",pod!="7"}']
    times = {"start": START / 1000, "end": END / 1000}
    found = [server.data("/api/v1/label/__name__/values"), server.data("/api/v1/label/pod/values")]
    for selector in selectors:
        found.append(server.data("/api/v1/series", **{"match[]": selector}))
        found.append(server.data("/api/v1/query_range", query=f"sum by (pod) ({selector})", step=60, nocache=1, **times)["result"])
        found.append(server.data("/api/v1/query", query=f"sum(sum_over_time({selector}[5h]))", time=END / 1000)["result"])
    assert all(found)
    return found


def test_results_stay_the_same_while_summaries_are_added_killed_and_damaged(group, pharos):  # noqa: F811
    server = group.pharos(os.environ["PHAROS_RELEASED"], *FLAGS).ready()
    hosts = [f"host-{number}" for number in range(4 * PARTITIONS)]
    for pod in range(PODS):
        life = [START + pod * LIFETIME_MINUTES * MINUTE]
        write(server, *(series(f"m{pod % 5}", life, float(pod), pod=str(pod), instance=host) for host in hosts))
    write(server, *(series("newest", [END + SEAL_DELAY], instance=host) for host in hosts))
    eventually("the samples are sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") == PODS * len(hosts))
    expected = results(server)

    def summaries():
        return [path for path in server.folder.glob("data/objects/summaries-v1/**/*") if path.is_file()]

    def restart():
        server.kill()
        server.start()
        assert results(server.ready()) == expected

    def has_summaries(count):
        assert results(server) == expected
        return len(summaries()) >= count

    assert not summaries() or metric(server, "pharos_cluster_protocol_version") >= 9
    server.command[0] = pharos
    restart()
    restart()
    for count in 1, PARTITIONS:
        eventually(f"{count} summaries exist", lambda count=count: has_summaries(count))
        restart()

    # A kill may come too late to interrupt the work, so this leaves the worst that it could.
    server.kill()
    missing, torn, *_ = summaries()
    whole = torn.read_bytes()
    missing.unlink()
    torn.write_bytes(whole[: len(whole) // 2])
    restart()
    eventually("both are rebuilt", lambda: has_summaries(PARTITIONS) and torn.stat().st_size > len(whole) // 2)
    restart()

"""Reads of a long history in which the pods keep changing."""

from samples import HOUR, ONE_PARTITION, START, series, write

DAY = 24 * HOUR
DAYS = 96
WORKLOADS = 5
STEP = 2 * HOUR


def test_a_join_over_months_needs_only_the_memory_of_weeks(group, pharos):
    """Every pod of the range had a value at every step, so a year of 100 pods failed on a node of 4 GB."""
    flags = ["--storage.tsdb.retention.time=400d", "--query.max-memory=4MB"]
    server = group.pharos(pharos, ONE_PARTITION, *flags).ready()
    for day in range(DAYS):
        at = [START + day * DAY]
        pods = {f"{workload}-{day}": str(workload) for workload in range(WORKLOADS)}
        owners = [series("owner", at, pod=pod, workload=workload) for pod, workload in pods.items()]
        write(server, *owners, *(series("memory", at, float(day), pod=pod) for pod in pods))

    join = "sum by (workload) (last_over_time(memory[1d]) * on (pod) group_left (workload) last_over_time(owner[1d]))"
    end = START + DAYS * DAY - STEP
    result = server.data("/api/v1/query_range", query=join, start=START / 1000, end=end / 1000, step=STEP / 1000)["result"]
    expected = [[at / 1000, str((at - START) // DAY)] for at in range(START, end + 1, STEP)]
    assert [one["values"] for one in result] == [expected] * WORKLOADS

"""`pharos compare` against a real Thanos Query, with a Store Gateway, a Ruler and the sidecar of a Prometheus."""

import json

import pytest
import thanos
from blocks_of_promtool import write_blocks
from mocks import Response, mock_fixture  # noqa: F401
from samples import HOUR, LIFECYCLE, MINUTE, ONE_PARTITION, now, output, query, reload, run, url
from servers import eventually
from test_migration import firing, rule_file

pytestmark = pytest.mark.long
INTERVALS = {"scrape_interval": "1s", "evaluation_interval": "1s"}


def test_the_differences_end_with_the_steps_of_the_manual(group, pharos, mock, tmp_path):
    begin = (now() // (2 * HOUR) - 5) * 2 * HOUR
    times = range(begin + 1000, begin + 4 * HOUR, MINUTE)
    bucket = tmp_path / "bucket"
    for replica in "ab":
        write_blocks(bucket, {'up{job="a"}': times, "orders": times}, {"labels": {"cluster": "eu", "replica": replica}}, "2h")
    (tmp_path / "ruler.yml").write_text(rule_file("1s", Global="count(disk_full) > 0"))
    (tmp_path / "local.yml").write_text(rule_file("1s", Local="disk_full > 0"))
    (tmp_path / "log").write_text("sum(rate(orders[5m]))\norders\n")
    exporter = mock(lambda _: Response(200, "disk_full 1\n", {"Content-Type": "text/plain"}))
    job = {"job_name": "node", "static_configs": [{"targets": [exporter.address]}]}
    labelled = INTERVALS | {"external_labels": {"cluster": "eu", "replica": "a"}}
    config = {"global": labelled, "scrape_configs": [job], "rule_files": [f"{tmp_path}/local.yml"]}
    prometheus = group.prometheus("prometheus", config=json.dumps(config)).ready()
    grpc = {name: thanos.address() for name in ["store", "sidecar", "rule", "query"]}

    def start(name, *flags):
        return thanos.start(group, name, grpc[name], *flags).ready()

    start("store", "--data-dir={folder}", thanos.objstore(bucket))
    start("sidecar", f"--prometheus.url={url(prometheus)}", f"--tsdb.path={prometheus.folder}/data")
    old = start("query", "--query.replica-label=replica", *(f"--endpoint={grpc[name]}" for name in ["store", "sidecar", "rule"]))
    of_ruler = [f"--rule-file={tmp_path}/ruler.yml", "--eval-interval=1s", '--label=replica="r"', f"--query=127.0.0.1:{old.port}"]
    start("rule", "--data-dir={folder}", *of_ruler)
    new = group.pharos(pharos, ONE_PARTITION, LIFECYCLE, "--alerts.dry-run").ready()
    eventually("both alerts fire in Thanos", lambda: len(query(old, 'ALERTS{alertstate="firing"}')) == 2)

    def compare():
        done = run(pharos, "compare", url(old), f"--url={url(new)}", f"--until={times[-1] / 1000}", f"--query-log={tmp_path}/log")
        print(done.stdout, done.stderr)
        return done

    done = compare()
    assert done.returncode == 3
    for expected in ['up{job="a"} are missing', "rule g/Global", "rule g/Local", f"target {exporter.url}", "results: 2 different"]:
        assert expected in done.stdout

    output(pharos, "import", bucket, "--replica-label=replica", f"--url={url(new)}")
    job["relabel_configs"] = [{"target_label": "cluster", "replacement": "eu"}]
    reload(new, json.dumps({"global": INTERVALS, "scrape_configs": [job], "rule_files": [f"{tmp_path}/*.yml"]}))
    eventually("both alerts fire in Pharos", lambda: len(firing(new)) == 2)
    done = compare()
    assert done.returncode == 0
    for expected in ["targets: 1 equal", "rules: 2 equal", "results: 2 equal", "alerts: 2 equal", "not checked: the retention"]:
        assert expected in done.stdout
    assert "pass --alertmanager.url" in done.stdout


def test_a_limit_of_thanos_is_no_failure_but_a_store_that_is_down_is(group, pharos, tmp_path):
    begin = (now() // (2 * HOUR) - 5) * 2 * HOUR
    times = range(begin + 1000, begin + 2 * HOUR, MINUTE)
    write_blocks(tmp_path, dict.fromkeys(["up", *(f'orders{{shop="{at}"}}' for at in range(20))], times), {"labels": {"cluster": "eu"}})
    address = thanos.address()
    store = thanos.start(group, "store", address, "--data-dir={folder}", thanos.objstore(tmp_path), "--store.limits.request-series=10").ready()
    old = thanos.start(group, "query", thanos.address(), f"--endpoint-strict={address}").ready()
    new = group.pharos(pharos, ONE_PARTITION).ready()
    output(pharos, "import", tmp_path, f"--url={url(new)}")
    eventually("Thanos Query has found the store", lambda: query(old, "up", times[-1]))

    command = [pharos, "compare", url(old), f"--url={url(new)}", f"--until={times[-1] / 1000}"]
    done = run(*command)
    assert done.returncode == 0 and "not checked: the series of orders" in done.stdout, done.stdout + done.stderr
    store.kill()
    assert run(*command).returncode == 1

"""What tables contain, what a scan reads, and the formats of results."""

import io
import json
import random
import subprocess

import pyarrow.csv
import pyarrow.parquet
from dataset import NEW_MS, OLD_MS, PHAROS, ask, encode, encode_labels, expected_table, output, rows, scan_of, start, wait_sealed, write
from servers import Server, Servers
from wire import field


def test_tables_and_columns_are_listed(node: Server) -> None:
    assert [row[2] for row in rows(node, "SHOW TABLES;") if row[3] == "BASE TABLE"] == ["cpu", "job:Memory", "odd"]
    columns = ["ts", "value", "instance", "job", "zone"]
    assert [row[0] for row in rows(node, "DESCRIBE cpu")] == columns
    assert [row[3] for row in rows(node, "SHOW COLUMNS FROM cpu")] == columns
    assert rows(node, "SELECT table_name FROM information_schema.columns WHERE column_name = 'zone'") == [["cpu"]]
    assert rows(node, "SELECT count(*) FROM pharos.public.odd", start=NEW_MS / 1000) == [[5]]


def test_filters_reach_the_scan(node: Server) -> None:
    query = "SELECT value FROM cpu WHERE job LIKE 'a%' AND ts >= '1970-01-01T00:00:01Z' AND ts < DATE '1970-01-02'"
    assert scan_of(node, query) == 'MetricScan: {__name__="cpu",job=~"a.*"}, labels=[job], start_ms=1000, end_ms=86399999, remote_partitions=0'


def test_promql_results_can_be_joined(node: Server) -> None:
    begin, expr = NEW_MS // 1000, "sum by (job) (cpu)"
    matrix = node.data("/api/v1/query_range", query=expr, start=begin, end=begin + 60, step=6)["result"]
    expected = [[series["metric"]["job"], at, float(value), 2.0] for series in matrix for at, value in series["values"]]
    calls = f"promql('{expr}', to_timestamp({begin}), {begin} + 60, '6s') a JOIN promql('2', {begin}, now(), INTERVAL '3 seconds') b"
    assert len(expected) == 33
    assert rows(node, f"SELECT job, to_unixtime(ts), a.value, b.value FROM {calls} USING (ts) ORDER BY 1, 2") == expected
    assert rows(node, "SELECT value FROM promql('vector(3)')") == [[3]]


def test_all_formats_hold_the_same_rows(node: Server) -> None:
    def exported(kind: str, query: str = "SELECT * FROM cpu ORDER BY ts, instance") -> io.BytesIO:
        return io.BytesIO(subprocess.check_output([PHAROS, "sql", f"127.0.0.1:{node.port}", "-", "-o", kind], input=query.encode()))

    expected = expected_table("cpu").sort_by([("ts", "ascending"), ("instance", "ascending")])
    as_expected = pyarrow.csv.ConvertOptions(column_types=expected.schema, strings_can_be_null=True)
    assert pyarrow.parquet.read_table(exported("parquet")) == expected
    assert pyarrow.csv.read_csv(exported("csv"), convert_options=as_expected) == expected
    assert [row[4] for row in json.load(exported("json"))["data"]["rows"]] == expected["zone"].to_pylist()
    assert exported("csv", "SELECT * FROM odd WHERE kind = 'stale'").read() == b"ts,value,kind\n"
    assert exported("table", "SELECT 'a' AS text, 1 AS number").read() == b"text  number\na          1\n"


def test_json_has_types_special_values_and_warnings(node: Server) -> None:
    query = "SELECT to_timestamp(0) AS t, max(value) AS v FROM odd GROUP BY kind ORDER BY kind"
    columns = [{"name": "t", "type": "timestamp"}, {"name": "v", "type": "double"}]
    values = [["1970-01-01T00:00:00Z", value] for value in ["+Inf", "-Inf", "NaN"]]
    assert json.loads(output(node, query, limit=3)) == {"data": {"columns": columns, "rows": values}, "status": "success"}
    cut = json.loads(output(node, query, limit=2))
    assert (cut["data"]["rows"], cut["warnings"]) == (values[:2], ["results truncated due to limit"])


def test_histograms_have_no_value_and_clashing_labels_are_renamed(group: Servers) -> None:
    [node] = start(group, 1)
    labels = {"__name__": "m", "ts": "a", "value": "b", "label_ts": "c"}
    write([node], encode([(labels, [(NEW_MS, 4.0)])]))
    write([node], field(1, encode_labels(labels) + field(4, field(1, 2) + field(3, 0.0) + field(6, 2) + field(15, NEW_MS + 1))))
    query = "SELECT value, label_label_ts, label_ts FROM m WHERE label_value = 'b' ORDER BY ts"
    assert rows(node, query) == [[4, "a", "c"], [None, "a", "c"]]
    assert rows(node, "SELECT count(*), count(value), avg(value) FROM m") == [[2, 1, 4]]


def test_a_count_reads_only_the_pages_of_its_metric(group: Servers) -> None:
    # The limit counts the pages that one query fetches, and fits one page of each column. All series are in one file.
    [node] = start(group, 1, "--query.max-store-bytes=1100KB")
    noise, times = random.Random(1), [field(2, OLD_MS + at) for at in range(1000)]
    series = [{"__name__": name, "job": "j", "instance": "i", "id": str(i)} for i, name in enumerate(["large"] * 200 + ["small"] + ["wide"] * 200)]
    write([node], b"".join(field(1, encode_labels(labels) + b"".join(field(2, field(1, noise.random()) + at) for at in times)) for labels in series))
    write([node], encode((labels, [(NEW_MS, 1.0)]) for labels in series))
    wait_sealed(node, len(series))
    assert rows(node, "SELECT count(*) FROM small WHERE ts > now() - INTERVAL '1 day'") == [[1001]]
    for other in ["large", "wide"]:
        assert b"--query.max-store-bytes" in ask(node, f"SELECT count(*) FROM {other}")[1]

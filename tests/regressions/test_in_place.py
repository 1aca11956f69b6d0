"""Started on the data directory of a Prometheus, Pharos imports it. The release ignored it, paged falsely and recorded wrong values."""

import json
import os
import shutil
import struct
from pathlib import Path

import alerts
import cramjam
import pytest
from mocks import Response, mock_fixture  # noqa: F401
from nodes import status
from samples import ADMIN, HOUR, MINUTE, ONE_PARTITION, now, query, series, total, write
from servers import Server, eventually
from thanos_blocks import checked, write_block
from wire import delimited, field, varint

PAGE_BYTES = 32 << 10
RULES = [
    {"record": "requests:increase1d", "expr": "sum(increase(requests_total[1d]))"},
    {"alert": "NoBackup", "expr": "absent_over_time(backup_done[1d])"},
    {"alert": "NoRequests", "expr": "absent(requests:increase1d)"},
    {"alert": "Down", "expr": "up == 0"},
]


def start(group, pharos: str, data: Path, *flags: str, **config: object) -> Server:
    text = json.dumps({"global": {"scrape_interval": "1s", "evaluation_interval": "1s"}, **config})
    files = ["--config.file={folder}/config", f"--storage.tsdb.path={data}", "--web.listen-address=127.0.0.1:{port}"]
    return group.start([pharos, "server", *files, ONE_PARTITION, ADMIN, *flags], text).ready()


def await_import(server: Server) -> str:
    eventually("the history is imported", lambda: "is imported" in status(server).get("old_history", ""), 60)
    return str(status(server)["old_history"])


def warnings(server: Server, expression: str) -> str:
    return " ".join(json.loads(server.ask("GET", f"/api/v1/query?query={expression}")[1]).get("warnings", []))


def restart(server: Server) -> None:
    server.kill()
    server.start()
    server.ready()


def signed(number: int) -> bytes:
    return varint(number << 1 ^ number >> 63)


def write_segment(path: Path, *records: bytes, is_zstd: bool = False) -> None:
    """Compresses the records, and divides them among pages."""
    segment = b""
    for record in records:
        rest = bytes(cramjam.zstd.compress(record) if is_zstd else cramjam.snappy.compress_raw(record))
        is_first = True
        while rest:
            room = PAGE_BYTES - len(segment) % PAGE_BYTES - 7
            part, rest = rest[:room], rest[room:]
            kind = [[4, 3], [1, 2]][is_first][bool(rest)]
            segment += struct.pack(">BH", kind | (16 if is_zstd else 8), len(part)) + checked(part)[-4:] + part
            is_first = False
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(segment)


def series_record(number: int, name: str) -> bytes:
    return struct.pack(">BQ", 1, number) + varint(1) + delimited(b"__name__") + delimited(name.encode())


def samples_record(number: int, times: range) -> bytes:
    return struct.pack(">BQq", 2, number, times[0]) + b"".join(signed(0) + signed(at - times[0]) + struct.pack(">d", at / 7) for at in times)


def test_rules_wait_for_the_history_and_the_import_survives_restarts(group, pharos, mock, tmp_path):
    data = tmp_path / "data"
    end = now() - MINUTE
    requests = [(at, (at - end + 48 * HOUR) / 1000) for at in range(end - 48 * HOUR, end, MINUTE)]
    history = {"requests_total": requests, "backup_done": [(end - 10 * HOUR, 1)]}
    old = write_block(data, history, (end - 48 * HOUR, end - 2 * HOUR), {})
    new = write_block(data, history, (end - 2 * HOUR, end), {})
    chunks = old / "chunks/000001"
    size = chunks.stat().st_size
    os.truncate(chunks, shutil.disk_usage(data).total)

    pager = mock(lambda _: Response())
    (tmp_path / "alertmanager.yml").write_text(alerts.webhook(pager))
    (tmp_path / "rules.yml").write_text(json.dumps({"groups": [{"name": "g", "rules": RULES}]}))
    jobs = [{"job_name": "dead", "static_configs": [{"targets": [mock().address]}]}]
    flag = f"--alertmanager.config.file={tmp_path}/alertmanager.yml"
    server = start(group, pharos, data, flag, rule_files=[f"{tmp_path}/rules.yml"], scrape_configs=jobs)

    def paged() -> dict[str, dict]:
        return {alert["labels"]["alertname"]: alert for request in pager.requests for alert in json.loads(request.body)["alerts"]}

    def summaries() -> str:
        return " ".join(alert["annotations"].get("summary", "") for alert in alerts.get(server, "/api/v2/alerts"))

    eventually("the dead target and the waiting rules page", lambda: paged().keys() >= {"Down", "PharosRulesWaitForHistory"}, 30)
    eventually("the alert names the rules", lambda: ": NoBackup, NoRequests, requests:increase1d." in summaries(), 30)
    assert "more free space" in " ".join(status(server)["problems"])
    assert "still being imported" in warnings(server, "rate(requests_total[3h])")
    assert not warnings(server, "rate(requests_total[1h])") and total(server, "count_over_time(requests_total[1d])") == 120

    server.kill()
    os.truncate(chunks, size)
    files = {path: path.read_bytes() for block in (old, new) for path in block.rglob("*") if path.is_file()}
    restart(server)
    note = await_import(server)
    assert old.name in note and new.name in note and not status(server)["problems"]
    eventually("the rule records", lambda: query(server, "requests:increase1d"), 30)
    assert total(server, "min_over_time(requests:increase1d[1h])") > 85_000
    assert total(server, "count_over_time(requests_total[3d])") == len(requests)
    assert not warnings(server, "rate(requests_total[3h])")
    assert {alert["metric"]["alertname"] for alert in query(server, "count_over_time(ALERTS[1h])")} <= {"Down", "PharosRulesWaitForHistory"}

    assert server.ask("POST", "/api/v1/admin/tsdb/delete_series?match[]=backup_done")[0] == 204
    restart(server)
    await_import(server)
    assert not query(server, "count_over_time(backup_done[3d])")
    assert all(path.read_bytes() == content for path, content in files.items())


@pytest.mark.parametrize("flags", [[], ["--no-storage.tsdb.wal-compression"]])
def test_the_hours_in_the_wal_of_a_real_prometheus_are_imported(group, pharos, flags):
    config = json.dumps({"storage": {"tsdb": {"out_of_order_time_window": "1h"}}})
    old = group.prometheus("prometheus", "--web.enable-remote-write-receiver", "--enable-feature=native-histograms", ADMIN, *flags, config=config)
    times = range(now() - 30 * MINUTE, now() - MINUTE, 15_000)
    buckets = field(11, field(1, 2) + field(2, 2)) + field(12, varint(4) + varint(1))
    histograms = b"".join(field(4, field(1, 3) + field(3, 4.5) + buckets + field(15, at)) for at in times)
    write(old.ready(), *(series("load", times, pod / 7, pod=str(pod)) for pod in range(100)), series("deleted", times))
    write(old, series("native", [], more=histograms))
    write(old, series("load", [times[5] + 1], 9.0, pod="0"))
    assert old.ask("POST", f"/api/v1/admin/tsdb/delete_series?match[]=deleted&end={times[9] / 1000}")[0] == 204
    expected = query(old, '{job="j"}[1h]', times[-1])
    old.kill()

    server = start(group, pharos, old.folder / "data")
    assert "chunks_head wal wbl" in await_import(server)
    assert query(server, '{job="j"}[1h]', times[-1]) == expected
    assert len(expected) == 102 and not status(server)["problems"]


def test_zstd_and_records_with_start_timestamps_are_read(group, pharos, tmp_path):
    """The Prometheus of the other test is too old for both."""
    first = now() - HOUR
    starts = [b"\x00", b"\x01", b"\x02" + signed(5)]
    record = b"\x0b" + signed(7) + signed(first) + signed(first - HOUR) + struct.pack(">d", 0)
    record += b"".join(signed(0) + signed(at * MINUTE) + marker + struct.pack(">d", at) for at, marker in enumerate(starts, 1))
    write_segment(tmp_path / "wal/00000000", series_record(7, "load"), record, is_zstd=True)

    server = start(group, pharos, tmp_path)
    await_import(server)
    assert query(server, "load[2h]")[0]["values"] == [[(first + at * MINUTE) / 1000, str(at)] for at in range(4)]


def test_damage_is_a_recorded_gap_and_costs_nothing_else(group, pharos, tmp_path):
    end = now() - HOUR
    times = range(end - 2 * HOUR, end, 1000)
    block = write_block(tmp_path, {"load": [(at, 1) for at in times[::60]]}, (times[0], times[600]), {})
    write_segment(tmp_path / "wal/checkpoint.00000001/00000000", series_record(7, "load"), samples_record(7, times[:6000]))
    write_segment(tmp_path / "wal/00000001", samples_record(7, range(times[700] + 1, times[701])))
    write_segment(tmp_path / "wal/00000002", samples_record(7, times[6000:6100]), b"\x63 is no type of record")
    write_segment(tmp_path / "wal/00000003", samples_record(7, times[7000:7100]), samples_record(7, times[7100:]))
    os.truncate(tmp_path / "wal/00000003", (tmp_path / "wal/00000003").stat().st_size - 1)

    server = start(group, pharos, tmp_path)
    for _ in range(2):
        assert await_import(server).endswith(f": {block.name}")
        assert total(server, "count_over_time(load[4h])") == 10 + 5500 + 100
        assert "wal/00000002" in " ".join(status(server)["problems"])
        assert "could not be imported" in warnings(server, "count_over_time(load[4h])")
        restart(server)

    shutil.rmtree(tmp_path / "wal")
    shutil.rmtree(block)
    eventually("the status is clean", lambda: not status(server)["problems"] and "old_history" not in status(server), 30)


def test_what_the_retention_does_not_keep_is_named_and_imported_once_it_does(group, pharos, tmp_path):
    times = range(now() - 20 * 24 * HOUR + HOUR // 2, now() - HOUR, HOUR)
    write_block(tmp_path, {"load": [(at, 1) for at in times]}, (times[0], times[-1] + 1), {})
    server = start(group, pharos, tmp_path)
    assert "past the retention" in await_import(server) and not status(server)["problems"]
    assert total(server, "count_over_time(load[30d])") == len(times) - 5 * 24

    server.command.append("--storage.tsdb.retention.time=30d")
    restart(server)
    assert "past the retention" not in await_import(server)
    assert total(server, "count_over_time(load[30d])") == len(times)

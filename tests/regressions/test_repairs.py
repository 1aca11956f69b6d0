"""Repairs beside other writers and broken rules. Release 0.3.0 deleted their samples, or repaired nothing."""

import json

from outages import wait_for_evaluations
from samples import now, output, query, run, series, url
from servers import eventually
from test_late_senders import PATIENCE, Sender, receiver, recorded, sending, start, wait_for_states  # noqa: F401

LOAD = "last_over_time(load[3s])"


def rule_file(**groups):
    rules = {name: [{"record": record, "expr": expr} for record, expr in pairs.items()] for name, pairs in groups.items()}
    return json.dumps({"groups": [{"name": name, "interval": "1s", "query_offset": "3s", "rules": rules[name]} for name in groups]})


def problems(server):
    return " ".join(json.loads(server.ask("GET", "/api/v1/status/cluster")[1])["data"]["problems"])


def cut_off_and_repair(server, backlog=lambda slots: []):
    """Cuts the source `us` off until it is late. `backlog` returns more series for it, given the slots that it has missed."""
    with sending(Sender(server, cluster="eu"), Sender(server, cluster="us")) as (_, us):
        eventually("the sum is right", lambda: [it["value"][1] for it in query(server, "total")] == ["200"], PATIENCE)
        # A repair needs to know since when the rules have existed, which is recorded every five seconds.
        wait_for_evaluations(server, "total", 6)
        since = now()
        us.is_cut = True

        def missed():
            return [round(at * 1000) for at, value in recorded(server, "total", since) if value == 100]

        wait_for_states(server, eu="current", us="late")
        eventually("the sum lacks a share", lambda: len(missed()) > 3, PATIENCE)
        # The first of them has the staleness markers of the rules.
        slots = missed()[1:-1]
        us.queue += backlog(slots)
        us.is_cut = False
        wait_for_states(server, eu="current", us="current")
        eventually("the repair has ended", lambda: server.data("/api/v1/sources")["unrepairedFrom"] is None, PATIENCE)
        return since, slots, now()


def values(server, selector, since, until):
    return [value for at, value in recorded(server, selector, since) if at * 1000 < until]


def test_a_repair_changes_no_series_that_a_sender_has_recorded_from_the_same_rules(group, pharos, receiver):  # noqa: F811
    per_site = f"sum by (cluster) ({LOAD})"
    server = start(group, pharos, receiver, rule_file(shop={"total": f"sum({LOAD})", "shared": per_site, "own": per_site}))

    def backlog(slots):
        return [series(name, slots, 7.0, cluster="us", job="", instance="") for name in ["total", "shared"]]

    since, slots, _ = cut_off_and_repair(server, backlog)
    for name in ["total", "shared"]:
        samples = {round(at * 1000): value for at, value in recorded(server, f'{name}{{cluster="us"}}', since)}
        assert [samples.get(slot) for slot in slots] == [7] * len(slots), name
    assert set(values(server, 'total{cluster=""}', since, slots[-1])) == {200}
    assert {round(at * 1000) for at, _ in recorded(server, 'own{cluster="us"}', since)} >= set(slots)
    assert "has left out shared: results were not stored, because another server" in problems(server)


def test_a_repair_gets_past_a_broken_rule_and_names_what_stays_wrong(group, pharos, receiver, tmp_path):  # noqa: F811
    shop = {"total": f"sum({LOAD})", "absence": 'absent_over_time(load{cluster="us"}[3s])'}
    broken = {"huge": "count_over_time(vector(1)[1h:100ms])", "reader": "sum(huge) or vector(0)"}
    server = start(group, pharos, receiver, rule_file(shop=shop, broken=broken), "--query.max-samples=20000")
    since, slots, until = cut_off_and_repair(server)
    assert set(values(server, "total", since, slots[-1])) == {200}

    job = server.data("/api/v1/rules/backfills")[0]
    assert (job["state"], sorted(job["unrepaired"])) == ("done", ["absence", "huge", "reader"])
    assert "has left out absence and other rules: stored samples that the rules do not return" in problems(server)

    (tmp_path / "rules.yml").write_text(rule_file(shop=shop))
    command = [pharos, "rules", "backfill", tmp_path / "rules.yml", f"--start={job['start'] - 1}", f"--end={until / 1000}", "--replace", f"--url={url(server)}"]
    assert 'absence", cluster="us"}' in run(*command).stdout
    output(*command, "--yes")
    assert not query(server, f"absence[{slots[-1] - slots[0]}ms]", slots[-1])
    assert "has left out huge and other rules: query processing would load too many samples" in problems(server)

"""The previews of commands that cannot be undone, and their confirmation on a terminal.

Commands that need a costly scenario are checked by the tests that build it, which also call `check_guards`.
"""

import json

import pytest
from nodes import cluster, status, store_flag, store_of
from samples import ADMIN, ONE_PARTITION, QUICK_SEALS, compressed, minutes, now, query, run, series, url, write
from servers import WRITE_HEADERS, eventually
from terminal import PROMPT, check_guards, on_terminal


@pytest.fixture
def server(group, pharos):
    return group.pharos(pharos, "--cluster.partitions=2", ADMIN).ready()


def test_changes_of_the_partitions_ask_on_a_terminal(server, pharos):
    """The release grew the cluster without a question."""
    command = [pharos, "cluster", "--url", url(server)]
    check_guards([*command, "grow", "--partitions=3"], "from 2 to 3 partitions", lambda: len(status(server)["partitions"]) == 3)
    check_guards([*command, "cancel-change"], "use 3 partitions", lambda: len(status(server)["eras"]) == 2)
    check_guards([*command, "spread", "--job=big"], 'job "big"', lambda: len(status(server)["eras"]) == 3)
    check_guards([*command, "unspread", "--job=big"], "to one partition per instance", lambda: "spread" not in status(server)["eras"][-1])
    mistyped = on_terminal("yes", *command, "unspread", "--job=bog")
    assert (mistyped.returncode, "are not spread" in mistyped.stderr, PROMPT in mistyped.stderr) == (1, True, False)


def test_scripts_and_yes_are_not_asked(server, pharos):
    command = [pharos, "cluster", "--url", url(server), "grow"]
    for done in run(*command, "--partitions=3"), on_terminal("no", *command, "--partitions=4", "--yes"):
        assert (done.returncode, PROMPT in done.stderr, "grows from" in done.stdout) == (0, False, False)
    assert len(status(server)["partitions"]) == 4


def test_a_forced_removal_asks_on_a_terminal(group, pharos):
    nodes = cluster(group, pharos, 3, ONE_PARTITION)
    nodes[2].kill()
    command = [pharos, "cluster", "--url", url(nodes[0]), "remove", "--force", f"127.0.0.1:{nodes[2].port}"]
    check_guards(command, "has 1 replica", lambda: len(status(nodes[0])["nodes"]) == 2)


def test_the_deletion_of_series_lists_them_and_needs_a_confirmation(server, pharos):
    write(server, series("m", [now()], site="old"), series("m", [now()], site="new"))
    command = [pharos, "series", "delete", 'm{site="old"}', "--url", url(server)]
    assert run(*command).returncode == 1
    check_guards(command, 'site="old"}', lambda: [it["metric"]["site"] for it in query(server, "m")] == ["new"])


def test_the_repair_of_a_store_names_the_loss_and_needs_a_confirmation(group, pharos):
    server = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, ADMIN, store_flag(group)).ready()

    def listed_files():
        return server.data("/api/v1/admin/store/check")["files"]

    write(server, series("m", minutes(0, 1)), series("newest", minutes(67, 68)))
    eventually("the sample is sealed", listed_files, 30)
    [file] = store_of(group).rglob("*.parquet")
    file.unlink()
    command = [pharos, "store", "repair", "--url", url(server)]
    assert "pass --yes" in run(*command).stderr
    # The exit code of this command says whether problems remain, as they do after a dry run.
    check_guards(command, "1 data files with 1 samples will be taken out", lambda: listed_files() == 0, dry_run_code=1)


def test_a_tenant_deletion_shows_what_the_tenant_has_and_needs_a_confirmation(group, pharos):
    # The command waits for the delete delay, or for a minute if that is shorter.
    server = group.pharos(pharos, ONE_PARTITION, ADMIN, "--object-store.delete-delay=3s", "--query.timeout=2s").ready()
    headers = {"X-Scope-OrgID": "shop"}
    assert server.ask("POST", "/api/v1/write", compressed(series("m", [now()]), series("n", [now()])), WRITE_HEADERS | headers)[0] == 204
    write(server, series("m", [now()]))

    def is_deleted():
        return not json.loads(server.ask("GET", "/api/v1/query?query=m", headers=headers)[1])["data"]["result"]

    check_guards([pharos, "tenant", "delete", "shop", "--url", url(server)], "It has 2 series", is_deleted)
    assert len(query(server, "m")) == 1

"""Arrow Flight SQL with the ADBC client, and authorization on both interfaces."""

import base64
import json
import subprocess

import pytest
from adbc_driver_flightsql import dbapi
from cramjam import snappy
from dataset import NEW_MS, PHAROS, ask, encode, expected_table, rows, start
from jdbc import start as start_with_logins
from pyarrow import Table, flight
from servers import WRITE_HEADERS, Server, Servers, eventually
from wire import field


def connect(node: Server, headers: dict[str, str] = {}) -> dbapi.Connection:
    options = {f"adbc.flight.sql.rpc.call_header.{name}": value for name, value in headers.items()}
    return dbapi.connect(f"grpc://127.0.0.1:{node.port}", db_kwargs=options, autocommit=True)


def fetch(node: Server, query: str, headers: dict[str, str] = {}) -> list[list[object]]:
    with connect(node, headers) as connection, connection.cursor() as cursor:
        cursor.execute(query)
        return [list(row) for row in cursor.fetchall()]


def test_adbc_reads_rows_and_metadata(node: Server) -> None:
    expected = expected_table("cpu").sort_by([("ts", "ascending"), ("instance", "ascending")])
    with connect(node) as connection, connection.cursor() as cursor:
        cursor.execute("SELECT * FROM cpu ORDER BY ts, instance")
        assert cursor.fetch_arrow_table() == expected
        assert cursor.adbc_execute_schema("SELECT * FROM cpu") == connection.adbc_get_table_schema("cpu") == expected.schema
        assert connection.adbc_get_info()["vendor_name"] == "Pharos"
        assert connection.adbc_get_table_types() == ["BASE TABLE", "VIEW"]
        [catalog] = connection.adbc_get_objects(table_name_filter="od%").read_all().to_pylist()
        [table] = catalog["catalog_db_schemas"][0]["db_schema_tables"]
        assert [column["column_name"] for column in table["table_columns"]] == ["ts", "value", "kind"]
    assert fetch(node, "SELECT * FROM cpu WHERE job = 'none'") == []


def test_adbc_reports_errors_also_after_the_first_rows(node: Server) -> None:
    with pytest.raises(dbapi.ProgrammingError, match="1:8: column 'nope' not found"):
        fetch(node, "SELECT nope FROM cpu")
    with pytest.raises(Exception, match="Divide by zero"):
        fetch(node, "SELECT 1 / (40000 - CAST(row_number() OVER () AS INT)) FROM cpu a, cpu b")


def test_a_login_returns_credentials_that_work_as_a_bearer_token(group: Servers) -> None:
    """`tests/compat/jdbc.py` does the same with the JDBC driver."""
    node, token = start_with_logins(group, PHAROS)
    # ADBC sends Base64 without padding, so the names have each length.
    for user, password in [("ann", "secret"), ("a", token), ("ab", token), ("abc", token)]:
        login = {"username": user, "password": password, "adbc.flight.sql.rpc.call_header.x-scope-orgid": "a"}
        with dbapi.connect(f"grpc://127.0.0.1:{node.port}", db_kwargs=login, autocommit=True) as connection, connection.cursor() as cursor:
            cursor.execute("SELECT count(*) FROM up")
            assert cursor.fetchall() == [(2,)]
    with flight.connect(f"grpc://127.0.0.1:{node.port}") as client:
        of_a = flight.FlightCallOptions(headers=[(b"x-scope-orgid", b"a")])
        bearer = client.authenticate_basic_token("ann", "secret")
        # The client of a proxy that adds the credentials must not learn them.
        for login, secret in [(client.authenticate_basic_token("any", token, of_a), f"any:{token}"), (bearer, "ann:secret")]:
            plain = secret.split(":")[1].encode()
            encoded = base64.b64encode(secret.encode()).rstrip(b"=")
            assert plain not in login[1] and encoded not in login[1]
            sealed = base64.urlsafe_b64decode(login[1].removeprefix(b"Bearer login.") + b"==")
            assert plain not in sealed and encoded not in sealed
        with pytest.raises(flight.FlightUnauthenticatedError):
            list(client.do_action("CloseSession", flight.FlightCallOptions(headers=[(bearer[0], bearer[1][:-8] + b"AAAAAAAA")])))
        with pytest.raises(flight.FlightUnauthenticatedError):
            client.authenticate_basic_token("ann", "wrong")
        assert list(client.do_action("CloseSession", flight.FlightCallOptions(headers=[bearer])))
        assert ask(node, "SELECT 1", {"authorization": bearer[1].decode()})[0] == 401
        (group.folder / "web.yml").write_text("")
        with pytest.raises(flight.FlightUnauthenticatedError):
            list(client.do_action("CloseSession", flight.FlightCallOptions(headers=[bearer])))


def test_the_metadata_calls_of_the_jdbc_driver_succeed(node: Server) -> None:
    def command(name: str, fields: bytes = b"") -> Table:
        message = field(1, f"type.googleapis.com/arrow.flight.protocol.sql.Command{name}") + field(2, fields)
        return client.do_get(client.get_flight_info(flight.FlightDescriptor.for_command(message)).endpoints[0].ticket).read_all()

    def action(name: str, body: bytes = b"") -> list[bytes]:
        return [result.body.to_pybytes() for result in client.do_action((name, body))]

    def catalog(name: str) -> bytes:
        return field(1, field(1, "catalog") + field(2, field(1, name)))

    with flight.connect(f"grpc://127.0.0.1:{node.port}") as client:
        assert command("GetTables", field(3, "cpu") + field(4, "TABLE"))["table_name"].to_pylist() == ["cpu"]
        keys = [command(name).shape for name in ["GetPrimaryKeys", "GetImportedKeys", "GetExportedKeys", "GetCrossReference"]]
        assert keys == [(0, 6), (0, 13), (0, 13), (0, 13)]
        assert set(command("GetSqlInfo")["info_name"].to_pylist()) >= {*range(513, 568), *range(572, 577)}
        assert action("SetSessionOptions", catalog("pharos")) == [b""]
        assert action("SetSessionOptions", catalog("other")) == [field(1, field(1, "catalog") + field(2, field(1, 2)))]
        assert action("CloseSession") == [field(1, 1)]


def push(node: Server, name: str, document: object, headers: dict[str, str] = {}) -> None:
    status, body = node.ask("PUT", f"/api/v1/config/documents/{name}?expected=0", json.dumps(document).encode(), headers)
    assert status == 200, body


def identity(name: str, grant: dict[str, object]) -> tuple[dict[str, str], dict[str, object]]:
    made = subprocess.run([PHAROS, "auth", "token"], capture_output=True, text=True, check=True)
    return {"authorization": f"Bearer {made.stdout.strip()}"}, {"name": name, "token_sha256": made.stderr.split()[-1], "grants": [grant]}


def test_a_caller_sees_only_its_tenants_and_series_on_every_node(group: Servers) -> None:
    nodes = start(group, 4)
    own = [{"__name__": "m", "team": "x", "instance": str(host)} for host in range(20)]
    hidden = [{**labels, "team": "y", "secret": "1"} for labels in own] + [{"__name__": "hidden"}]
    for tenant in "abc":
        body = bytes(snappy.compress_raw(encode((labels, [(NEW_MS, 1.0)]) for labels in own + hidden)))
        eventually("the write succeeds", lambda: nodes[0].ask("POST", "/api/v1/write", body, {**WRITE_HEADERS, "X-Scope-OrgID": tenant})[0] == 204)
    operator, first = identity("operator", {"roles": ["operator"]})
    reader, second = identity("reader", {"roles": ["read"], "tenants": ["a", "b"], "matchers": '{team="x"}'})
    push(nodes[0], "auth.yml", {"identities": [first, second]}, operator)
    eventually("the policy is in effect", lambda: all(ask(node, "SELECT 1")[0] == 401 for node in nodes))

    of_a, of_both, of_c = ({**reader, "x-scope-orgid": tenants} for tenants in ["a", "a|b", "c"])
    for node, run in zip(nodes, [rows, fetch] * 2):
        assert run(node, "SELECT count(*) FROM m", of_a) == [[20]]
        assert run(node, "SELECT __tenant_id__, count(*) FROM m GROUP BY 1 ORDER BY 1", of_both) == [["a", 20], ["b", 20]]
        assert run(node, f"SELECT value FROM promql('count(m)', {NEW_MS / 1000})", of_a) == [[20]]
        listed = str(run(node, "SELECT * FROM information_schema.columns", of_both))
        assert "team" in listed and "secret" not in listed and "hidden" not in listed
    with flight.connect(f"grpc://127.0.0.1:{nodes[0].port}") as client:
        tenant = flight.FlightCallOptions(headers=[(b"x-scope-orgid", b"a")])
        login = client.authenticate_basic_token("any", reader["authorization"].split()[1], tenant)[1].decode()
    assert fetch(nodes[3], "SELECT count(*) FROM m", {**of_a, "authorization": login}) == [[20]]
    assert b"not found" in ask(nodes[0], "SELECT * FROM hidden", of_both)[1]
    for headers, refusal in [({}, "UNAUTHENTICATED"), (of_c, "UNAUTHORIZED")]:
        with pytest.raises(dbapi.Error, match=refusal):
            fetch(nodes[0], "SELECT 1", headers)

    push(nodes[0], "limits.yml", {"default": {"max_total_query_length": "1d", "max_fetched_series_per_query": 19}}, operator)
    eventually("the limits are in effect", lambda: b"max_total_query_length" in ask(nodes[0], "SELECT * FROM m", of_a)[1])
    assert b"max_fetched_series_per_query" in ask(nodes[0], "SELECT count(*) FROM m WHERE ts > now() - INTERVAL '2 hours'", of_a)[1]

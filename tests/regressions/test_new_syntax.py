"""Names with dots and the bit operators work wherever PromQL can stand. The release refused both."""

import json
from urllib.parse import urlencode

from samples import ADMIN, ONE_PARTITION, now, output, push_document, query, series, total, write
from servers import Server, eventually

SELECTOR = 'http.requests{service.name="api"}'


def requests(service: str, value: float = 6.0) -> bytes:
    return series("http.requests", [now()], value, b"", **{"service.name": service})


def ask(server: Server, expression: str, tenant: str = "anonymous") -> tuple[int, dict]:
    status, body = server.ask("GET", f"/api/v1/query?{urlencode({'query': expression})}", headers={"X-Scope-OrgID": tenant})
    return status, json.loads(body)


def test_rules_lookups_and_the_formatter(group, pharos):
    expression = f"sum by (service.name) ({SELECTOR} bitand 3)"
    rules = [{"record": "http.masked", "expr": expression}, {"alert": "Masked", "expr": "http.masked bitor 1 == 3"}]
    (group.folder / "rules.yml").write_text(json.dumps({"groups": [{"name": "g", "interval": "1s", "rules": rules}]}))
    output(pharos, "check", "rules", group.folder / "rules.yml")
    server = group.pharos(pharos, ONE_PARTITION, config=f"rule_files: [{group.folder}/rules.yml]").ready()
    write(server, requests("api"), requests("web"))
    eventually("the alert fires", lambda: query(server, 'ALERTS{service.name="api"}'), 30)

    match = {"match[]": SELECTOR}
    assert server.data("/api/v1/label/service.name/values", **match) == ["api"]
    assert len(server.data("/api/v1/series", **match)) == 1
    assert server.ask("GET", f"/federate?{urlencode(match)}")[1].count(b'"api"') == 1
    assert total(server, server.data("/api/v1/format_query", query=expression)) == 2


def test_documents(group, pharos):
    server = group.pharos(pharos, ONE_PARTITION, ADMIN).ready()
    documents = {
        "retention.yml": {"retention": [{"match": SELECTOR, "keep": "5y"}]},
        "drop.yml": {"drop": [{"tenant": "anonymous", "match": 'http.requests{service.name="noise"}'}]},
        "limits.yml": {"default": {"blocked_queries": [{"pattern": f"{SELECTOR} bitxor 9"}]}},
        "views.yml": {"views": {"all": {"label": "cloud.region", "sources": {"eu": {"tenant": "anonymous"}}}}},
    }
    for name, document in documents.items():
        push_document(server, name, json.dumps(document))

    eventually("the query is blocked", lambda: ask(server, '{"http.requests","service.name"="api"} bitxor 9')[0] != 200, 30)
    write(server, requests("api"))

    def is_dropped(value: float) -> bool:
        write(server, requests("noise", value))
        return total(server, 'http.requests{service.name="noise"}') != value

    eventually("the series is dropped", lambda: is_dropped(float(now())), 30)

    in_view = 'sum by (cloud.region) (http.requests{service.name="api",cloud.region="eu"} bitxor 1)'
    eventually("the view exists", lambda: ask(server, in_view, "all")[1]["data"]["result"], 30)
    [found] = ask(server, in_view, "all")[1]["data"]["result"]
    assert (found["metric"], found["value"][1]) == ({"cloud.region": "eu"}, "7")

"""A mock of Thanos Query, which lets real Prometheus servers evaluate its queries."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from urllib.parse import urlencode

from mocks import Request, Response, as_json
from servers import Server

# Thanos Query lacks these routes of Prometheus.
ABSENT = ["/api/v1/status/config", "/api/v1/alertmanagers"]


@dataclass
class ThanosQuery:
    merged: Server
    # It has the series with their replica labels, and answers the queries with `dedup=false`.
    separate: Server | None = None
    # The external labels of one store of each kind.
    stores: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    store_error: str | None = None
    # It may return a response in place of the real one.
    intercept: Callable[[Request], Response | None] = lambda _: None

    def __call__(self, request: Request) -> Response:
        if response := self.intercept(request):
            return response
        if request.path in ABSENT:
            return Response(404, "404 page not found")
        if request.path == "/api/v1/status/runtimeinfo":
            return as_json({"status": "success", "data": {}})
        if request.path == "/api/v1/stores":
            stores = {kind: [{"name": kind, "labelSets": [labels], "lastError": self.store_error}] for kind, labels in self.stores.items()}
            return as_json({"status": "success", "data": stores})

        server = self.separate if self.separate and request.form.get("dedup") == "false" else self.merged
        headers = {"Content-Type": "application/x-www-form-urlencoded"}
        return Response(*server.ask(request.method, f"{request.path}?{urlencode(request.query)}", request.body, headers))

"""Lists all routes. They come from the manual, which `tests/docs` compares with the router."""

import re
from collections.abc import Mapping
from pathlib import Path

from servers import Server

MANUAL = Path(__file__).parents[2] / "docs/manual/http-api.md"
ALIASES = {"/api/v1/": ["/prometheus/api/v1/", "/mimir/prometheus/api/v1/"], "/api/v2/": ["/mimir/alertmanager/api/v2/"]}
# What anybody may use on a node with an operator token and no auth.yml. A new route counts as an admin route until it is listed here.
OPEN = [
    r"GET /[a-z-]*|GET /(assets/.*|favicon\..*|tenant/.*|distributor/ha_tracker)|GET (/pushgateway)?/-/(healthy|ready)",
    r"POST /(arrow\.flight.*|otlp/v1/metrics|mimir/api/v1/push)|.* /pushgateway(/api/v1)?/metrics.*",
    r".* /api/v1/(query|query_range|query_exemplars|explain|sql|read|format_query|parse_query|parse_matchers|labels|label/.*|series|cardinality/.*)",
    r".* /api/v1/(write|push|otlp/v1/metrics|import(/stored)?|rules/backtest|status/usage|cluster/join)",
    r"GET /api/v1/(metadata|targets.*|scrape_pools.*|sources|rules|rules/backfills(/\{id\})?|alerts|alertmanagers|alert_history)",
    r"GET /api/v1/(user_limits|user_stats|features|notifications.*|config/documents)",
    r"GET /api/v1/status/(config|identity|flags|warnings|runtimeinfo|buildinfo|tsdb.*|self_metrics|walreplay|cluster|shipping)",
    r"GET /api/v1/status/(tenants|refusals|notifications|kubernetes|active_queries|slow_queries|metric_usage|metric_rules)",
    r".* /api/v2/(status|receivers|alerts|alerts/groups|silences(/import)?|silence/.*)",
    r"GET /mimir/((prometheus/config/v1|api/v1|api/prom)/rules.*|(alertmanager/)?api/v1/status/buildinfo)",
]


def listed() -> list[str]:
    rows = re.findall(r"(?m)^\| `([A-Z ]+)` \| `(/[^`]*)` \|", MANUAL.read_text())
    return [f"{method} {path}" for methods, path in rows for method in methods.split()]


def with_aliases(found: list[str]) -> set[str]:
    aliases = {route.replace(f" {own}", f" {alias}") for route in found for own, others in ALIASES.items() for alias in others}
    return {*found, *aliases}


def routes() -> list[str]:
    """Returns each route as `METHOD PATH`."""
    return sorted(with_aliases(listed()))


def send(server: Server, route: str, headers: Mapping[str, str]) -> tuple[int, bytes]:
    method, path = route.split()
    return server.ask(method, re.sub(r"\{.*?\}", "x", path), headers=headers)


ADMIN_ROUTES = with_aliases([route for route in listed() if not re.fullmatch("|".join(OPEN), route)])

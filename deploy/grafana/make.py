#!/usr/bin/env python3
"""Generates the Grafana dashboards in deploy/grafana/dashboards. Run deploy/grafana/make.py after changing this file.

Each panel is a tuple of title, unit, and queries with their legends. `$s` expands to the matchers for the selected jobs and instances.
"""

import json
import pathlib

Queries = list[tuple[str, str]]
Json = dict[str, object]

SELECTED = 'job=~"$job", instance=~"$instance"'
RATE = "[$__rate_interval]"


def rate(metric: str, by: str = "instance", more: str = "") -> str:
    return f"sum by ({by}) (rate({metric}{{$s{more}}}{RATE}))"


def seconds(metric: str, by: str = "instance", quantile: float = 0.99) -> str:
    return f"histogram_quantile({quantile}, sum by ({by}, le) (rate({metric}_bucket{{$s}}{RATE})))"


def average(metric: str, by: str = "instance") -> str:
    return f"{rate(metric + '_sum', by)} / {rate(metric + '_count', by)}"


NODE = "{{instance}}"
OVERVIEW = {
    "Nodes": [
        ("Nodes up", "short", [("sum(up{$s})", "up"), ("max(pharos_meta_members{$s})", "members")]),
        ("Ready", "bool_yes_no", [("prometheus_ready{$s}", NODE)]),
        ("CPU cores used", "short", [(rate("process_cpu_seconds_total"), NODE)]),
        ("Resident memory", "bytes", [("process_resident_memory_bytes{$s}", NODE)]),
        ("HTTP requests by status code", "reqps", [(rate("prometheus_http_requests_total", "code"), "{{code}}")]),
        ("Nodes by version", "short", [("count by (version, revision) (pharos_build_info{$s})", "{{version}} {{revision}}")]),
    ],
    "Cluster": [
        ("Raft groups without a quorum", "short", [("pharos_raft_elections_barred{$s}", NODE)]),
        ("Replica moves in progress", "short", [("max(pharos_meta_moves{$s})", "moves")]),
        ("Raft proposals", "ops", [
            (rate("pharos_raft_proposals_total"), NODE),
            (rate("pharos_raft_proposals_refused_total"), NODE + " rejected"),
        ]),
        ("Raft proposal latency (p99)", "s", [(seconds("pharos_raft_entry_duration_seconds"), NODE)]),
        ("Traffic between nodes", "Bps", [
            (rate("pharos_rpc_sent_bytes_total"), NODE + " sent"),
            (rate("pharos_rpc_received_bytes_total"), NODE + " received"),
        ]),
        ("Failed RPCs and connections", "ops", [
            (rate("pharos_rpc_failures_total", "instance, reason"), NODE + " {{reason}}"),
            (rate("pharos_rpc_connects_failed_total"), NODE + " connection attempts"),
        ]),
        ("Clock offset from the other nodes", "s", [("pharos_clock_ahead_seconds{$s}", NODE)]),
        ("Task restarts in the last hour", "short", [("increase(pharos_task_restarts_total{$s}[1h]) > 0", NODE + " {{task}}")]),
    ],
}
SAMPLES = {
    "Ingestion": [
        ("Samples appended to the head", "cps", [(rate("prometheus_tsdb_head_samples_appended_total"), NODE)]),
        ("Samples received by remote write", "cps", [(rate("pharos_remote_write_samples_total"), NODE)]),
        ("Rejected remote write samples", "cps", [
            (rate("pharos_remote_write_refused_samples_total", "instance, reason"), NODE + " {{reason}}"),
        ]),
        ("Scrapes that were not stored", "ops", [(rate("pharos_target_scrapes_append_failed_total"), NODE)]),
        ("Targets", "short", [("sum by (scrape_job) (prometheus_target_scrape_pool_targets{$s})", "{{scrape_job}}")]),
        ("Service discovery failures", "ops", [(rate("prometheus_sd_refresh_failures_total", "mechanism"), "{{mechanism}}")]),
    ],
    "Head": [
        ("Series in memory", "short", [("prometheus_tsdb_head_series{$s}", NODE)]),
        ("Age of the oldest sample in memory", "s", [("time() - prometheus_tsdb_head_min_time_seconds{$s}", NODE)]),
        ("Samples rejected by the series limit", "cps", [(rate("pharos_storage_series_limit_refusals_total"), NODE)]),
        ("Chunks waiting to be written", "bytes", [("pharos_storage_unwritten_chunk_bytes{$s}", NODE)]),
    ],
    "WAL": [
        ("WAL write throughput", "Bps", [(rate("pharos_log_written_bytes_total"), NODE)]),
        ("WAL stalled", "bool_yes_no", [("pharos_log_stalled{$s}", NODE)]),
        ("Corrupt replicas", "short", [("pharos_log_damaged_groups{$s}", NODE)]),
        ("Failed checkpoints in the last hour", "short", [
            ("increase(pharos_storage_checkpoints_failed_total{$s}[1h])", NODE),
        ]),
    ],
    "Data files": [
        ("Files by level", "short", [("sum by (level) (pharos_storage_files{$s})", "level {{level}}")]),
        ("Seals and compactions", "ops", [
            (rate("prometheus_tsdb_compactions_total"), NODE),
            (rate("prometheus_tsdb_compactions_failed_total"), NODE + " failed"),
        ]),
        ("Object store requests", "reqps", [
            (rate("pharos_object_store_operations_total", "operation, outcome"), "{{operation}} {{outcome}}"),
        ]),
        ("Object store throughput", "Bps", [(rate("pharos_object_store_bytes_total", "direction"), "{{direction}}")]),
        ("Object store operations awaiting retry", "short", [("pharos_object_store_pending_retries{$s}", NODE)]),
    ],
}
QUERIES = {
    "Queries": [
        ("Running and queued queries", "short", [
            ("prometheus_engine_queries{$s}", NODE),
            ("max(prometheus_engine_queries_concurrent_max{$s})", "concurrency limit"),
        ]),
        ("HTTP request latency (p99)", "s", [(seconds("prometheus_http_request_duration_seconds", "handler"), "{{handler}}")]),
        ("Samples loaded", "cps", [(rate("prometheus_engine_query_samples_total"), NODE)]),
        ("Query memory", "bytes", [
            ("sum by (instance) (pharos_query_memory_bytes{$s})", NODE),
            ("max(pharos_query_memory_limit_bytes{$s})", "limit"),
        ]),
        ("Denied memory requests", "ops", [(rate("pharos_query_memory_refused_total", "instance, kind"), NODE + " {{kind}}")]),
        ("Results cache requests", "reqps", [(rate("pharos_query_results_cache_requests_total", "outcome"), "{{outcome}}")]),
    ],
    "Rules": [
        ("Rule evaluations", "ops", [(rate("prometheus_rule_evaluations_total"), NODE)]),
        ("Failed evaluations", "ops", [(rate("prometheus_rule_evaluation_failures_total", "rule_group"), "{{rule_group}}")]),
        ("Missed evaluations", "ops", [(rate("prometheus_rule_group_iterations_missed_total", "rule_group"), "{{rule_group}}")]),
        ("Slowest rule groups", "s", [
            ("topk(10, max by (rule_group) (prometheus_rule_group_last_duration_seconds{$s}))", "{{rule_group}}"),
        ]),
    ],
    "Alerts and notifications": [
        ("Alerts", "short", [("max by (state) (alertmanager_alerts{$s})", "{{state}}")]),
        ("Silences", "short", [("max by (state) (alertmanager_silences{$s})", "{{state}}")]),
        ("Notifications", "ops", [(rate("alertmanager_notifications_total", "integration"), "{{integration}}")]),
        ("Failed notifications", "ops", [
            (rate("alertmanager_notifications_failed_total", "integration, reason"), "{{integration}} {{reason}}"),
            (rate("pharos_tenant_notifications_failed_total", "tenant, integration"), "{{integration}} of {{tenant}}"),
        ]),
        ("Average notification latency", "s", [
            (average("alertmanager_notification_latency_seconds", "integration"), "{{integration}}"),
        ]),
        ("Dropped alerts for external Alertmanagers", "ops", [
            (rate("prometheus_notifications_dropped_total", "alertmanager"), "{{alertmanager}}"),
        ]),
    ],
}
TENANT = "{{tenant}}"
OF_TENANTS = ', tenant=~"$tenant"'
CHOSEN = "{$s" + OF_TENANTS + "}"
TENANTS = {
    "Usage of the 20 largest": [
        ("Active series", "short", [(f"topk(20, sum by (tenant) (pharos_tenant_series{CHOSEN}))", TENANT)]),
        ("Series gained in the last hour", "short", [
            (f"topk(20, sum by (tenant) (pharos_tenant_series{CHOSEN}) - sum by (tenant) (pharos_tenant_series{CHOSEN} offset 1h) > 0)", TENANT),
        ]),
        ("Stored samples", "cps", [(f"topk(20, {rate('pharos_tenant_samples_total', 'tenant', OF_TENANTS)})", TENANT)]),
        ("Running queries and rules", "short", [
            (f"topk(20, {rate('pharos_tenant_query_seconds_total', 'tenant', OF_TENANTS)})", TENANT),
        ]),
        ("Used share of each limit", "percentunit", [(
            f"topk(20, sum by (tenant, limit) (pharos_tenant_limit_usage{CHOSEN}) / max by (tenant, limit) (pharos_tenant_limit{CHOSEN}))",
            TENANT + " {{limit}}",
        )]),
    ],
    "Trouble": [
        ("Refused samples", "cps", [
            (rate("pharos_tenant_refused_samples_total", "tenant, reason", OF_TENANTS) + " > 0", TENANT + " {{reason}}"),
        ]),
        ("Refused pushes", "reqps", [
            (rate("pharos_tenant_refused_requests_total", "tenant, reason", OF_TENANTS) + " > 0", TENANT + " {{reason}}"),
        ]),
        ("Failed notifications", "ops", [
            (rate("pharos_tenant_notifications_failed_total", "tenant, integration", OF_TENANTS) + " > 0", TENANT + " {{integration}}"),
        ]),
    ],
}
SOURCE = {"type": "prometheus", "uid": "${datasource}"}


def panel(number: int, place: dict[str, int], title: str, unit: str, queries: Queries) -> Json:
    targets = [
        {"refId": chr(65 + at), "datasource": SOURCE, "expr": expr.replace("$s", SELECTED), "legendFormat": legend}
        for at, (expr, legend) in enumerate(queries)
    ]
    defaults = {"unit": unit, "min": 0, "custom": {"fillOpacity": 10, "showPoints": "never"}}
    if title.startswith("Clock"):
        del defaults["min"]
    return {
        "id": number,
        "type": "timeseries",
        "title": title,
        "datasource": SOURCE,
        "gridPos": place,
        "fieldConfig": {"defaults": defaults, "overrides": []},
        "options": {"tooltip": {"mode": "multi", "sort": "desc"}, "legend": {"displayMode": "list", "placement": "bottom"}},
        "targets": targets,
    }


def variable(name: str, query: str) -> Json:
    return {
        "name": name,
        "type": "query",
        "datasource": SOURCE,
        "query": {"query": query, "refId": name},
        "refresh": 2,
        "multi": True,
        "includeAll": True,
        "current": {"text": "All", "value": "$__all"},
    }


def dashboard(uid: str, title: str, rows: dict[str, list[tuple[str, str, Queries]]]) -> Json:
    panels, number, top = [], 0, 0
    for row, lines in rows.items():
        number += 1
        panels.append({
            "id": number, "type": "row", "title": row, "collapsed": False, "panels": [],
            "gridPos": {"h": 1, "w": 24, "x": 0, "y": top},
        })
        for at, line in enumerate(lines):
            number += 1
            place = {"h": 7, "w": 8, "x": at % 3 * 8, "y": top + 1 + at // 3 * 7}
            panels.append(panel(number, place, *line))
        top += 1 + -(-len(lines) // 3) * 7
    return {
        "uid": uid,
        "title": f"Pharos / {title}",
        "tags": ["pharos"],
        "schemaVersion": 39,
        "editable": True,
        "refresh": "30s",
        "time": {"from": "now-3h", "to": "now"},
        "links": [{"type": "dashboards", "title": "Pharos", "tags": ["pharos"], "asDropdown": False, "includeVars": True, "keepTime": True}],
        "templating": {"list": [
            {"name": "datasource", "type": "datasource", "query": "prometheus", "label": "Data source"},
            variable("job", "label_values(pharos_build_info, job)"),
            variable("instance", 'label_values(pharos_build_info{job=~"$job"}, instance)'),
            *([variable("tenant", 'label_values(pharos_tenant_series{job=~"$job"}, tenant)')] if rows is TENANTS else []),
        ]},
        "panels": panels,
    }


for name, title, rows in [
    ("overview", "Overview", OVERVIEW),
    ("samples", "Samples and storage", SAMPLES),
    ("queries", "Queries, rules and alerts", QUERIES),
    ("tenants", "Tenants", TENANTS),
]:
    text = json.dumps(dashboard(f"pharos-{name}", title, rows), indent=1, ensure_ascii=False) + "\n"
    (pathlib.Path(__file__).parent / "dashboards" / f"{name}.json").write_text(text, encoding="utf-8")

"""Generates random Pushgateway requests. They use few metric names and groups, so that they often collide."""

import gzip
import math
from dataclasses import dataclass
from random import Random

from wire import delimited, field

PROTOBUF = "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited"
TYPES = ["counter", "gauge", "summary", "untyped", "histogram", "gauge_histogram"]
GROUPS = [
    "job/a", "job/b", "job/a/instance/x", "job/a/zone/1/instance/y", "job/a/instance/y/zone/1", "job/a/zone/1", "job@base64/YS9i",
    "job@base64/YQ==", "job/b/path@base64/L3Zhci_DvA", "job/b/zone@base64/=", "job/%C3%BC%20%22", "job/b/job/c",
]  # fmt: skip
ODD_GROUPS = [
    "job/b/odd", "job/a/__x/1", "job/a/a-b/1", "job@base64/!", "job@base64/=", "job/a/zone@base64/Y", "job/a/instance@base64/=",
    "job/c/le/1", "job/c/quantile/1", "job/c/zone@base64/_w",
]  # fmt: skip
# Each metric name, with the index of the type that it usually has.
NAMES = {"c_total": 0, "g": 1, "s": 2, "u": 3, "h": 4, "a:b": 1, "gh": 5}
ODD_NAMES = ["s_sum", "s_count", "s_bucket", "h_bucket", "h_count", "gh_sum", "g_count", "push_time_seconds", "push_failure_time_seconds", "a.b", "1", ""]
LABELS = ["a", "b", "zone", "instance", "job"]
ODD_LABELS = ["le", "quantile", "__x", "__name__", "a.b", "", "a"]
LABEL_VALUES = ["1", "x", "", 'a "b" \\ ü\n']
VALUES = [0.0, -0.0, 1.0, -1.0, 2.5, 1e6, 1e21, 123456789.125, 5e-324, 2.0**63, math.inf, -math.inf, math.nan]


@dataclass
class Request:
    method: str
    path: str
    headers: dict[str, str]
    body: bytes


@dataclass
class Metric:
    labels: list[tuple[str, str]]
    value: float
    count: int
    bounds: list[float]
    timestamp: int | None


@dataclass
class Family:
    name: str
    type: int
    help: str | None
    metrics: list[Metric]


def metric(chance: Random) -> Metric:
    names = chance.sample(LABELS, chance.randint(0, 2)) + ([chance.choice(ODD_LABELS)] if chance.random() < 0.04 else [])
    bounds = sorted(chance.sample([-0.0, 0.5, 1.0, 1e6, math.inf], chance.randint(0, 3)), reverse=chance.random() < 0.1)
    labels = [(name, chance.choice(LABEL_VALUES)) for name in names]
    return Metric(labels, chance.choice(VALUES), chance.choice([0, 3, 10**7]), bounds, 1000 if chance.random() < 0.01 else None)


def family(chance: Random) -> Family:
    name = chance.choice(ODD_NAMES if chance.random() < 0.1 else list(NAMES))
    kind = NAMES.get(name, 1) if chance.random() < 0.9 else chance.randrange(len(TYPES))
    metrics = [metric(chance) for _ in range(chance.choice([1] * 12 + [2, 2, 2, 3, 0]))]
    return Family(name, kind, chance.choice([None, None, "", "one", 'a "b" \\ ü\n']), metrics)


def as_text(own: Family) -> bytes:
    def escaped(text: str) -> str:
        return text.replace("\\", "\\\\").replace("\n", "\\n")

    lines = [] if own.help is None else [f"# HELP {own.name} {escaped(own.help)}"]
    lines.append(f"# TYPE {own.name} {TYPES[own.type]}")
    for one in own.metrics:
        samples: list[tuple[str, list[tuple[str, str]], float]] = [("", [], one.value)]
        if own.type in (2, 4, 5):
            suffix, bound = ("", "quantile") if own.type == 2 else ("_bucket", "le")
            samples = [(suffix, [(bound, repr(upper))], at if one.count else one.value) for at, upper in enumerate(one.bounds)]
            samples += [("_sum", [], one.value), ("_count", [], one.count)]
        for suffix, more, value in samples:
            labels = ",".join(name + '="' + escaped(text).replace('"', '\\"') + '"' for name, text in one.labels + more)
            lines.append(f"{own.name}{suffix}{{{labels}}} {value!r}" + (f" {one.timestamp}" if one.timestamp else ""))
    return "".join(f"{line}\n" for line in lines).encode()


def as_protobuf(chance: Random, own: Family) -> bytes:
    message = field(1, own.name) + (b"" if own.help is None else field(2, own.help)) + field(3, own.type)
    for one in own.metrics:
        kind = own.type if chance.random() < 0.97 else chance.randrange(len(TYPES))
        value = field(1, one.value)
        if kind == 2:
            value = field(1, one.count) + field(2, one.value) + b"".join(field(3, field(1, rank) + field(2, one.value)) for rank in one.bounds)
        elif kind >= 4:
            value = field(1, one.count) + field(2, one.value) + b"".join(field(3, field(1, at) + field(2, upper)) for at, upper in enumerate(one.bounds))
            if chance.random() < 0.3:
                # Add native histogram fields: schema 1, a zero bucket, and a span of two buckets.
                value += field(5, 2) + field(6, 0.001) + field(7, 1) + field(12, field(1, 2) + field(2, 2)) + field(13, 2) + field(13, 0)
        labels = b"".join(field(1, field(1, name) + field(2, text)) for name, text in one.labels)
        message += field(4, labels + field([3, 2, 4, 5, 7, 7][kind], value) + (field(6, one.timestamp) if one.timestamp else b""))
    return delimited(message)


def request(chance: Random) -> Request:
    path = "/metrics/" + chance.choice(ODD_GROUPS if chance.random() < 0.04 else GROUPS)
    method = chance.choice(["PUT", "PUT", "POST", "POST", "DELETE"])
    if method == "DELETE":
        return Request(method, path, {}, b"")
    families = [family(chance) for _ in range(chance.choice([0, 1, 1, 1, 2, 2, 3]))]
    if chance.random() < 0.5:
        headers, body = {}, b"".join(map(as_text, families))
    else:
        headers, body = {"Content-Type": PROTOBUF}, b"".join(as_protobuf(chance, own) for own in families)
    if body and chance.random() < 0.02:
        body = body[: chance.randrange(len(body))]
    if chance.random() < 0.05:
        headers["Content-Encoding"], body = "gzip", gzip.compress(body, mtime=0)
    return Request(method, path, headers, body)

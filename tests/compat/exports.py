"""Generates random OTLP requests as JSON. Every export of a sender has the same metrics with different values."""

from random import Random
from typing import Any

from google.protobuf import json_format
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest

Json = dict[str, Any]

DELTA, CUMULATIVE = 1, 2
NAMES = ["http.server.duration", "a__b", "9lives", "x_total", "total.x", "seconds", "a:b", "größe", "_x_", "cpu.ratio", "a b/c-d", "bytes_per_second"]
UNITS = ["", "s", "ms", "By", "1", "%", "{packets}", "By/s", "1/s", "{a}/h", "m/s2", "KiBy", "Cel", "odd unit", "/d", "seconds", "°C"]
KEYS = ["http.method", "http_method", "a..b", "1st", "_own", "__two", "__x__", "ü.x", "job", "instance", "host.name", "otel_scope_name", "__name__"]
VALUES: list[Json] = [
    *({"stringValue": text} for text in ["GET", "", 'a "b" <ü>\n']),
    *({"doubleValue": number} for number in [1.5, 1e21, 1e-7, 100000000.0]),
    {"intValue": "-7"},
    {"boolValue": True},
    {"bytesValue": "AP8="},
    {"arrayValue": {"values": [{"intValue": "1"}, {"stringValue": "<a>"}, {"doubleValue": 0.25}]}},
    {"kvlistValue": {"values": [{"key": "z", "value": {"boolValue": False}}, {"key": "a", "value": {}}]}},
    {},
]
NUMBERS: list[Json] = [{"asInt": "3"}, {"asInt": str(2**53 + 1)}, {"asInt": "-1"}, *({"asDouble": one} for one in [0.0, 0.1, 1e300, "NaN", "Infinity"])]


def attributes(chance: Random, *fixed: tuple[str, str]) -> list[Json]:
    some = [{"key": key, "value": chance.choice(VALUES)} for key in chance.sample(KEYS, chance.randint(0, 4))]
    return some + [{"key": key, "value": {"stringValue": text}} for key, text in fixed]


def buckets(chance: Random, number: int) -> list[str]:
    return [str(chance.choice([0, 0, 1, 7])) for _ in range(number)]


def point(kind: str, is_delta: bool, shape: Random, chance: Random) -> Json:
    """Returns a data point. `shape` draws the properties that are the same in every export, and `chance` the rest."""
    if kind == "sum" and is_delta:
        return {"asInt": str(chance.randint(0, 9))} if shape.random() < 0.5 else {"asDouble": chance.random()}
    if kind in ("gauge", "sum"):
        return dict(chance.choice(NUMBERS))
    total: Json = {"sum": chance.random() * 100} if shape.random() < 0.8 else {}
    if kind == "summary":
        ranks = shape.sample([0.0, 0.5, 0.999, 1.0], shape.randint(0, 3))
        return {"count": str(chance.randint(0, 99)), "quantileValues": [{"quantile": rank, "value": chance.random()} for rank in ranks], **total}
    if kind == "histogram":
        bounds = sorted(shape.sample([-1.0, 0.0, 1e-9, 0.005, 1.0, 2.5, 1e6, 1e21], shape.randint(0, 5)))
        counts = buckets(chance, len(bounds) + 1)
        return {"count": str(sum(map(int, counts))), "explicitBounds": bounds, "bucketCounts": counts, **total}
    positive, negative, zeros = buckets(chance, chance.randint(0, 12)), buckets(chance, chance.choice([0, 0, 5])), chance.randint(0, 2)
    return {
        "scale": shape.choice([-3, 0, 3, 8, 9, 12, 20]) - chance.choice([0, 0, 1]),
        "count": str(sum(map(int, positive + negative)) + zeros),
        "zeroCount": str(zeros),
        "positive": {"offset": chance.randint(-20, 20), "bucketCounts": positive},
        "negative": {"offset": chance.randint(-20, 20), "bucketCounts": negative},
        **total,
    }


def metric(number: int, temporality: int, times_ms: tuple[int, int], shape: Random, chance: Random) -> Json:
    kind = shape.choice(["gauge", "sum", "sum", "histogram", "exponentialHistogram", "summary"])
    is_delta = temporality == DELTA and kind not in ("gauge", "summary")
    points = []
    for at in range(shape.randint(1, 3)):
        own = point(kind, is_delta, shape, chance)
        own |= {"attributes": attributes(shape, ("point", f"{number}.{at}"))}
        own |= {"startTimeUnixNano": f"{times_ms[0]}000000", "timeUnixNano": f"{times_ms[1]}999999"}
        if not is_delta and chance.random() < 0.05:
            own["flags"] = 1
        points.append(own)
    data: Json = {"dataPoints": points}
    if kind not in ("gauge", "summary"):
        data["aggregationTemporality"] = temporality
    if kind == "sum":
        data["isMonotonic"] = shape.random() < 0.7
    return {"name": shape.choice(NAMES), "unit": shape.choice(UNITS), "description": "it is", kind: data}


def export(sender: int, temporality: int, times_ms: tuple[int, int], chance: Random) -> Json:
    """Returns one export of a sender, which covers the interval `times_ms`."""
    shape = Random(sender)
    identity = [("service.instance.id", f"i{sender}"), *shape.sample([("service.name", "shop"), ("service.namespace", "eu")], shape.randint(0, 2))]
    resource = {"attributes": attributes(shape, *identity)}
    scope = {"name": shape.choice(["", "lib"]), "version": shape.choice(["", "1.0"]), "attributes": attributes(shape)}
    metrics = [metric(number, temporality, times_ms, shape, chance) for number in range(6)]
    return {"resourceMetrics": [{"resource": resource, "scopeMetrics": [{"scope": scope, "schemaUrl": shape.choice(["", "urn:a"]), "metrics": metrics}]}]}


def as_protobuf(request: Json) -> bytes:
    return bytes(json_format.ParseDict(request, ExportMetricsServiceRequest()).SerializeToString())

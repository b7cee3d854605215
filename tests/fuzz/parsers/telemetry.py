"""OTLP metrics, generated from the official descriptors in every encoding that Protobuf allows."""

from dataclasses import astuple
from itertools import accumulate

from opentelemetry.proto.metrics.v1.metrics_pb2 import MetricsData

from odradek.broker.monitoring.telemetry import otlp

_USUAL = {"resource_metrics", "resource", "scope_metrics", "metrics", "data_points", "attributes", "key", "value"}


def _field(draw, field, depth):
    if field.type in (field.TYPE_DOUBLE, field.TYPE_FIXED64, field.TYPE_SFIXED64):
        wire, body = 2 if field.is_repeated and draw.pick(True, False) else 1, draw.randbytes(8)
    elif field.type == field.TYPE_MESSAGE:
        wire, body = 2, metrics(draw, field.message_type, depth + 1) if depth < 7 else b""
    elif field.type in (field.TYPE_STRING, field.TYPE_BYTES):
        wire, body = 2, draw.text()
    else:
        wire, body = 0, draw.varint(draw.pick(0, 1, 2, draw.edge()))
    return draw.varint(field.number << 3 | wire) + (draw.varint(len(body)) if wire == 2 else b"") + body


def metrics(draw, descriptor=MetricsData.DESCRIPTOR, depth=0):
    if depth == 0:
        draw.rate /= 10
    fields = [field for field in descriptor.fields if field.name in _USUAL or draw.random() < 0.35]
    fields += [field for field in fields if draw.random() < 0.2]
    draw.shuffle(fields)
    return draw.damaged(b"".join(_field(draw, field, depth) for field in fields))


def read(data):
    found = otlp.decode(data)
    return [astuple(point) for point in found.points], found.skipped


def _labels(attributes):
    for each in attributes:
        kind = each.value.WhichOneof("value")
        if each.key and kind in ("string_value", "bool_value", "int_value", "double_value"):
            text = str(getattr(each.value, kind))
            yield each.key, text.lower() if kind == "bool_value" else text


def _series(name, kind, body, point, shared):
    """What one data point becomes; nothing if it is skipped."""
    labels = [*_labels(point.attributes), *shared]
    delta = getattr(body, "aggregation_temporality", 0) == 1
    if point.flags & 1:
        return []
    if kind in ("gauge", "sum") and (which := point.WhichOneof("value")):
        return [(name, labels, float(getattr(point, which)), kind == "sum" and body.is_monotonic, delta, "")]
    if kind != "histogram" or len(point.explicit_bounds) != max(len(point.bucket_counts) - 1, 0):
        return []
    buckets = zip(map(repr, point.explicit_bounds), accumulate(point.bucket_counts), strict=False)
    parts = [("bucket", [("le", bound)], count) for bound, count in (*buckets, ("+Inf", point.count))]
    parts += [("sum", [], point.sum), ("count", [], point.count)]
    return [(name, own + labels, float(value), True, delta, part) for part, own, value in parts]


def read_by_protobuf(data):
    found = []
    for resource in MetricsData.FromString(data).resource_metrics:
        shared = list(_labels(resource.resource.attributes))
        for metric in (each for scope in resource.scope_metrics for each in scope.metrics):
            if kind := metric.WhichOneof("data"):
                body = getattr(metric, kind)
                found += [_series(metric.name, kind, body, point, shared) for point in body.data_points]
    return [point for series in found for point in series], found.count([])

"""Avro schemas with their evolutions, and payloads in every encoding that the specification allows."""

import copy
import itertools
import json
import struct

from odradek.schemas.registry.client import AVRO
from tests.spark.decoders.values import FLOATS, integer, text, varint

KIND = AVRO
_PLAIN = ["boolean", "int", "long", "float", "double", "bytes", "string"]
_LOGICAL = [("int", "date"), ("int", "time-millis"), ("long", "time-micros"), ("string", "uuid")] + [
    ("long", f"{zone}timestamp-{unit}") for zone in ("", "local-") for unit in ("millis", "micros", "nanos")
]
_DEFAULTS = [None, 7, 2**40, 1.5, "A", "\u00ff", True, [], [1], {}, {"a": 1}]


def versions(rng, count):
    """The text of each version, with a function that makes one of its payloads."""
    names = (f"N{n}" for n in itertools.count())
    schema = _record(rng, names, 3) if rng.random() < 0.85 else _type(rng, names, 2)
    for _ in range(count):
        yield json.dumps(schema), lambda s=schema: rng.randbytes(3) if s == "bytes" else _encoded(rng, s)
        schema = _evolved(rng, names, copy.deepcopy(schema))


def _record(rng, names, depth):
    fields = [_field(rng, names, depth) for _ in range(rng.randint(0 if depth < 3 else 1, 5))]
    return {"type": "record", "name": next(names), "fields": fields}


def _field(rng, names, depth):
    field = {"name": next(names).lower(), "type": _type(rng, names, depth - 1)}
    return {**field, "default": rng.choice(_DEFAULTS)} if rng.random() < 0.5 else field


def _type(rng, names, depth, is_branch=False):
    kind = rng.choice(
        ["plain"] * 3 + ["logical", "decimal", "enum", "fixed"] + ["record", "array", "map", "union"] * depth
    )
    if kind == "logical":
        return dict(zip(("type", "logicalType"), rng.choice(_LOGICAL), strict=True))
    if kind == "decimal":
        base = rng.choice([{"type": "bytes"}, {"type": "fixed", "name": next(names), "size": 20}])
        return {**base, "logicalType": "decimal", "precision": rng.choice([4, 20, 38, 40]), "scale": rng.randint(0, 3)}
    if kind == "enum":
        return {"type": kind, "name": next(names), "symbols": rng.sample("ABCD", rng.randint(1, 4)), "default": "A"}
    if kind == "fixed":
        return {"type": kind, "name": next(names), "size": rng.randint(1, 4)}
    if kind == "record":
        return _record(rng, names, depth)
    if kind in ("array", "map"):
        return {"type": kind, "items" if kind == "array" else "values": _type(rng, names, depth - 1)}
    if kind == "union" and not is_branch:
        return _union(rng, [_type(rng, names, depth - 1, True) for _ in range(rng.choice([1, 1, 2, 3]))])
    return rng.choice(_PLAIN)


def _union(rng, branches):
    branches = [*branches, *["null"] * (rng.random() < 0.7)]
    rng.shuffle(branches)
    return list({each if isinstance(each, str) else each.get("name", each["type"]): each for each in branches}.values())


def _evolved(rng, names, schema):
    if isinstance(schema, list):
        branches = [_evolved(rng, names, each) for each in schema]
        more = [_type(rng, names, 1, True)] * (rng.random() < 0.3)
        return _union(rng, [each for each in branches if not isinstance(each, list)] + more) or ["null"]
    if rng.random() < 0.08:
        return _union(rng, [schema])
    if isinstance(schema, str):
        wider = {"int": _PLAIN[2:5], "long": _PLAIN[3:5], "float": ["double"], "string": ["bytes"], "bytes": ["string"]}
        return rng.choice(wider.get(schema, _PLAIN)) if rng.random() < (0.3 if schema in wider else 0.03) else schema
    if schema["type"] == "record":
        fields = [
            {**each, "type": _evolved(rng, names, each["type"])} for each in schema["fields"] if rng.random() < 0.9
        ]
        for each in fields:
            if rng.random() < 0.1:
                each["aliases"], each["name"] = [each["name"]], next(names).lower()
        if rng.random() < 0.5:
            fields.append({**_field(rng, names, 2), **({"default": None} if rng.random() < 0.7 else {})})
        return {**schema, "fields": rng.sample(fields, len(fields)) if rng.random() < 0.3 else fields}
    for key in {"items", "values"} & schema.keys():
        schema[key] = _evolved(rng, names, schema[key])
    if rng.random() < 0.3:
        if "symbols" in schema:
            schema["symbols"] = rng.sample("ABCD", 3)
        elif "scale" in schema:
            schema["scale"], schema["precision"] = rng.randint(0, 3), rng.choice([4, 20, 38])
        elif "logicalType" in schema:
            schema["type"], schema["logicalType"] = rng.choice(_LOGICAL)
    return schema


def _long(number):
    return varint((number << 1) ^ (number >> 63))


def _sized(data):
    return _long(len(data)) + data


def _encoded(rng, schema):
    if isinstance(schema, list):
        number = rng.randrange(len(schema))
        return _long(number) + _encoded(rng, schema[number])
    kind = schema if isinstance(schema, str) else schema["type"]
    if kind == "record":
        return b"".join(_encoded(rng, each["type"]) for each in schema["fields"])
    if kind in ("array", "map"):
        blocks = b""
        for count in rng.choices([1, 1, 2, 5], k=rng.choice([0, 1, 1, 2])):
            keys = [_sized(text(rng).encode()) if kind == "map" else b"" for _ in range(count)]
            items = b"".join(key + _encoded(rng, schema.get("items") or schema["values"]) for key in keys)
            blocks += _long(-count) + _sized(items) if rng.random() < 0.3 else _long(count) + items
        return blocks + b"\0"
    if isinstance(schema, dict) and "scale" in schema:
        size = schema.get("size", rng.choice([9, 9, 16, 17]))
        data = integer(rng, 64).to_bytes(size, signed=True)
        return data if kind == "fixed" else _sized(rng.choice([data, data, data[-1:], b""]))
    return {
        "null": lambda: b"",
        "boolean": lambda: bytes([rng.random() < 0.5]),
        "int": lambda: _long(integer(rng, 32)),
        "long": lambda: _long(integer(rng, 64)),
        "float": lambda: rng.choice([rng.randbytes(4), struct.pack("<f", 2.0)]),
        "double": lambda: struct.pack("<d", rng.choice(FLOATS)),
        "bytes": lambda: _sized(rng.choice([text(rng).encode()] * 5 + [rng.randbytes(3)])),
        "string": lambda: _sized(text(rng).encode()),
        "enum": lambda: _long(rng.randrange(len(schema["symbols"]))),
        "fixed": lambda: rng.randbytes(schema["size"]),
    }[kind]()

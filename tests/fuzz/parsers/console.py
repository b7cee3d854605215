"""The console's readers of Avro and MessagePack. An Avro input is a line with the schema, then the value."""

import io
import json

import fastavro
import msgpack

from odradek.broker.console.records.avro import AvroSchema
from odradek.broker.console.records.json_pieces import write_json
from odradek.broker.console.records.messagepack import unpack
from odradek.broker.console.records.values import as_json
from tests.support.avro_schemas import doubling, record


def _avro_type(draw, named, depth):
    """A schema, and a function that writes a value of it."""
    primitives = {
        "null": bytes,
        "boolean": lambda: draw.fixed(draw.pick(0, 1), 1),
        "int": lambda: draw.zigzag(draw.randint(-99, 99)),
        "long": lambda: draw.zigzag(draw.edge() // 2),
        "float": lambda: draw.randbytes(4),
        "double": lambda: draw.randbytes(8),
        "bytes": lambda: draw.zigzag_sized(draw.blob()),
        "string": lambda: draw.zigzag_sized(draw.text()),
    }
    if draw.random() < depth / 4:
        return draw.pick(*primitives.items(), *named)
    kind = draw.pick("record", "record", "array", "map", "union", "enum", "fixed")
    name = f"space.n{draw.getrandbits(32)}"
    if kind in ("array", "map"):
        inner, item = _avro_type(draw, named, depth + 1)
        if kind == "array":
            return {"type": kind, "items": inner}, lambda: _blocks(draw, item)
        return {"type": kind, "values": inner}, lambda: _blocks(draw, lambda: primitives["string"]() + item())
    if kind == "union":
        inner, branch = _avro_type(draw, named, depth + 1)
        return ["null", inner], lambda: draw.pick(draw.zigzag(0), draw.zigzag(1) + branch())
    if kind == "enum":
        schema, write = {"type": kind, "name": name, "symbols": ["A", "B"]}, lambda: draw.zigzag(draw.pick(0, 1))
    elif kind == "fixed":
        size = draw.pick("x", None, float("inf"), draw.edge()) if draw.wrong() else 2
        schema, write = {"type": kind, "name": name, "size": size}, lambda: draw.randbytes(2)
    else:
        fields = draw.several(lambda: _avro_type(draw, named, depth + 1))
        schema, write = record(name, *(each for each, _ in fields)), lambda: b"".join(each() for _, each in fields)
    named.append((name, write))
    return schema, write


def _blocks(draw, item):
    out = b""
    while items := draw.several(item, draw.pick(1, 2)):
        body = b"".join(items)
        out += draw.pick(draw.zigzag(len(items)) + body, draw.zigzag(-len(items)) + draw.zigzag_sized(body))
    return out + draw.zigzag(0)


def avro(draw):
    if draw.random() > 0.01:
        schema, write = _avro_type(draw, [], 0)
        value = draw.damaged(write())
    else:
        long_name = {"type": "record", "name": "r", "fields": [{"name": "n" * 20_000, "type": "null"}]}
        schema, value = draw.pick(
            (doubling(draw.pick(3, 25, 60)), b""),
            (record("r", ["null", "r"]), b"\2" * draw.pick(30, 5000) + b"\0"),
            ({"type": "array", "items": long_name}, draw.zigzag(40_000) + b"\0"),
        )
    # The first field keeps the value from looking like a schema registry's frame.
    return json.dumps(record("top", "boolean", schema)).encode() + b"\n\1" + value


def read_avro(data):
    schema, _, value = data.partition(b"\n")
    pieces = []
    write_json(AvroSchema(schema.decode()).decode(value, is_lazy=True), pieces.append)
    return _without_duplicates(pieces)


def _without_duplicates(pieces):
    """The references keep the last value of a repeated key."""
    return as_json(json.loads("".join(pieces)))


def read_by_fastavro(data):
    stream = io.BytesIO(data)
    value = fastavro.schemaless_reader(stream, json.loads(stream.readline()), handle_unicode_errors="replace")
    if stream.read():
        raise ValueError("trailing bytes")
    return as_json(value)


def _packed(draw, depth):
    width = draw.randrange(3)
    match draw.randrange(8 if depth < 4 else 5):
        case 0:
            return msgpack.packb(draw.pick(None, True, False, draw.random(), draw.edge() // 2, "key"))
        case 1:
            kind, size = draw.choice(list(enumerate((4, 8, 1, 2, 4, 8, 1, 2, 4, 8), 0xCA)))
            return draw.fixed(kind, 1) + draw.randbytes(size)
        case 2:
            return bytes([draw.pick(0xC4, 0xD9) + width]) + draw.sized(draw.text(), 2**width)
        case 3:
            return msgpack.packb(msgpack.Timestamp(draw.edge() // 2, draw.pick(0, 1, 999_999_999)))
        case 4:
            size = draw.randrange(5)
            head = draw.pick(bytes([0xD4 + size]), bytes([0xC7 + width]) + draw.fixed(2**size, 2**width))
            return head + draw.fixed(5, 1) + draw.randbytes(2**size)
    count = draw.randrange(4)
    short, long, parts = draw.pick((0x90, 0xDB, 1), (0x80, 0xDD, 2))
    head = bytes([long + width]) + draw.fixed(count, 2**width) if width else bytes([short + count])
    return head + b"".join(_packed(draw, depth + 1) for _ in range(count * parts))


def messagepack(draw):
    before, after = draw.pick((b"\x91", b""), (b"\x81\xa1k", b""), (b"\x81", b"\xc0"))
    depth = draw.pick(2, 40, 2000) if draw.wrong() else 0
    return draw.damaged(before * depth + _packed(draw, 0) + after * depth)


def read_messagepack(data):
    pieces = []
    unpack(data, into=lambda value: write_json(value, pieces.append))
    return _without_duplicates(pieces)


def read_by_msgpack(data):
    def shown(value):
        if isinstance(value, msgpack.Timestamp):
            return {"timestamp": value.seconds} | ({"nanoseconds": value.nanoseconds} if value.nanoseconds else {})
        return value

    value = msgpack.unpackb(
        data,
        strict_map_key=False,
        unicode_errors="replace",
        list_hook=lambda items: [shown(item) for item in items],
        object_pairs_hook=lambda pairs: {str(shown(key)): shown(item) for key, item in pairs},
        ext_hook=lambda kind, content: {"extension": kind, "bytes": content.hex()},
    )
    return as_json(shown(value))

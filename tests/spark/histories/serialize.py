"""A history's schemas in their format, and its messages as Confluent's serializers write them."""

import json
import uuid
from datetime import datetime

from confluent_kafka.schema_registry import header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory, struct_pb2, timestamp_pb2

from tests.spark.histories.generate import Array, Record, Union

_HEADER = "__value_schema_id"


def serialized(client, topic, history, message):
    """The value and the headers."""
    headers = [("mine", b"kept")]
    if message.value is None:
        return None, headers
    conf = {"schema.id.serializer": header_schema_id_serializer} if message.in_header else {}
    write = {"avro": _avro, "json": _json, "protobuf": _protobuf}[history.format]
    serializer, value = write(client, conf, history.versions[message.version], message)
    data = serializer(value, SerializationContext(topic, "value", headers))
    if message.poison is None:
        return data, headers
    own = headers[:1]
    return {
        "trailing bytes": (data + b"\xff", headers),
        "no frame": (b"plain text", own),
        "unknown id": (b"\0\0\1\0\0" + data[5:], own),
        "huge id": (b"\0\xff\xff\xff\xfe" + data[5:], own),
        "unknown guid": (data, [*own, (_HEADER, b"\1" + uuid.UUID(int=7).bytes)]),
        "bad header": (data, [*own, (_HEADER, b"\1short")]),
        "empty": (b"", own),
    }[message.poison]


def _native(kind, value, form):
    if value is None:
        return None
    if isinstance(kind, Record):
        return {name: _native(each, value[name], form) for name, each in kind.fields.items()}
    if isinstance(kind, Array):
        return [_native(kind.item, each, form) for each in value]
    if isinstance(kind, Union):
        branch, inner = value[0], _native(*value, form)
        return (branch.name, inner) if isinstance(branch, Record) else inner
    return value.isoformat() if isinstance(value, datetime) and form != "avro" else value


def _avro(client, conf, version, message):
    defined = set()

    def schema(kind):
        if isinstance(kind, Record):
            if kind.name in defined:
                return kind.name
            defined.add(kind.name)
            fields = [{"name": name, "type": field(name, each)} for name, each in kind.fields.items()]
            return {"type": "record", "name": kind.name, "fields": fields}
        if isinstance(kind, Array):
            return {"type": "array", "items": schema(kind.item)}
        if isinstance(kind, Union):
            return [schema(each) for each in kind.branches]
        if kind.startswith("decimal"):
            return {"type": "bytes", "logicalType": "decimal", "precision": int(kind[7:]), "scale": 2}
        return {"type": "long", "logicalType": "timestamp-millis"} if kind == "time" else kind

    def field(name, kind):
        if name == "id" or isinstance(kind, Array):
            return schema(kind)
        return ["null", *schema(kind)] if isinstance(kind, Union) else ["null", schema(kind)]

    return AvroSerializer(client, json.dumps(schema(version)), conf=conf), _native(version, message.value, "avro")


def _json(client, conf, version, message):
    definitions = {}
    scalars = {
        "long": {"type": "integer"},
        "double": {"type": "number"},
        "time": {"type": "string", "format": "date-time"},
    }

    def schema(kind):
        if isinstance(kind, Record):
            return record(kind)
        if isinstance(kind, Array):
            return {"type": "array", "items": schema(kind.item)}
        if isinstance(kind, Union):
            return {"anyOf": [schema(each) for each in kind.branches]}
        return scalars.get(kind, {"type": kind})

    def record(kind):
        """Each version declares its properties in another way."""
        every = [(name, {"oneOf": [{"type": "null"}, schema(each)]}) for name, each in kind.fields.items()]
        own, other = ({"type": "object", "properties": dict(every[start::2])} for start in (0, 1))
        definitions[kind.name] = other
        inherited = {"$ref": f"#/definitions/{kind.name}"}
        ways = [
            {"type": "object", "properties": dict(every)},
            {**own, "allOf": [inherited]},
            {"allOf": [inherited, own]},
            {**own, "if": {"required": ["id"]}, "then": inherited},
            {**own, "anyOf": [inherited, {"required": ["absent"]}]},
        ]
        return ways[(message.version + len(every)) % len(ways)]

    text = json.dumps({"title": "Order", **schema(version), "definitions": definitions})
    return JSONSerializer(text, client, conf=conf), _native(version, message.value, "json")


def _protobuf(client, conf, version, message):
    imports = [timestamp_pb2.DESCRIPTOR, struct_pb2.DESCRIPTOR]
    file = descriptor_pb2.FileDescriptorProto(name="order.proto", syntax="proto2", dependency=[i.name for i in imports])
    known = {"time": ".google.protobuf.Timestamp", "struct": ".google.protobuf.Struct"}
    scalars = {"int": "INT32", "long": "INT64", "double": "DOUBLE", "string": "STRING", "boolean": "BOOL"}

    def add(record):
        described = file.message_type.add(name=record.name)
        for number, (name, each) in enumerate(record.fields.items(), 1):
            kind, label = (each.item, "LABEL_REPEATED") if isinstance(each, Array) else (each, "LABEL_OPTIONAL")
            if isinstance(kind, Record) or kind in known:
                typed = {"type": "TYPE_MESSAGE", "type_name": add(kind) if isinstance(kind, Record) else known[kind]}
            else:
                typed = {"type": f"TYPE_{scalars[kind]}"}
            described.field.add(name=name, number=number, label=label, **typed)
        return f".{record.name}"

    add(version)
    pool = descriptor_pool.DescriptorPool()
    for each in (*(i.serialized_pb for i in imports), file.SerializeToString()):
        pool.AddSerializedFile(each)
    kind = message_factory.GetMessageClass(pool.FindMessageTypeByName(version.name))
    value = json_format.ParseDict(_native(version, message.value, "protobuf"), kind())
    return ProtobufSerializer(kind, client, conf), value

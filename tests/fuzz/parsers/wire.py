"""Kafka's and ZooKeeper's wire formats. A line with the message's name and version or type precedes its bytes."""

import importlib
import pkgutil

from odradek.controller.zk.embedded.protocol import codes, decoding, records
from odradek.controller.zk.embedded.protocol.jute import Reader
from odradek.network.protocol import messages
from odradek.network.protocol.api import API
from odradek.network.protocol.header import decode_request_header
from odradek.network.protocol.message import StoredPayload
from odradek.network.protocol.messages.consumer_group_member_metadata_value import ClassicMemberMetadata
from tests.support.rows import decode_both
from tests.support.versions import versions_without_kafka4

for _module in pkgutil.iter_modules(messages.__path__):
    importlib.import_module(f"{messages.__name__}.{_module.name}")

# The reference is Kafka 3.9. The layouts of Kafka 4 are compared with kio, and with Kafka 4.4 in the contract tests.
_VERSIONS = {key: versions for key in API if (versions := versions_without_kafka4(key))}
REQUESTS = [API[key].request for key in _VERSIONS]
RESPONSES = [API[key].response for key in _VERSIONS]
_TAGS_OF_KAFKA_4 = {
    "assignment_epochs",
    "assignment_timestamp",
    "previous_producer_id",
    "next_producer_id",
    "client_transaction_version",
    "topic_id",
}
_FIRST_OWN_TAG = 10_000
_LAYOUTS_OF_KAFKA_4 = ("ConsumerGroupRegularExpression", "ConsumerGroupMetadataValue", "Share")
PAYLOADS = [
    cls
    for cls in sorted(StoredPayload.__subclasses__(), key=str)
    if cls.__module__.startswith(messages.__name__) and not cls.__name__.startswith(_LAYOUTS_OF_KAFKA_4)
]
_BY_NAME = {cls.__name__: cls for cls in REQUESTS + RESPONSES + PAYLOADS}
_SIZES = {"bool": 1, "int8": 1, "int16": 2, "uint16": 2, "int32": 4, "uint32": 4, "int64": 8, "float64": 8, "uuid": 16}


def _tags(draw, tags):
    tags = sorted(tags) + ([(draw.pick(90, 300), draw.blob())] if draw.random() < 0.1 else [])
    return draw.varint(len(tags)) + b"".join(draw.varint(tag) + draw.varint(len(body)) + body for tag, body in tags)


def _is_unknown_tag(field):
    """Kafka 3.9 passes such a field through, so it is no reference for its value."""
    return field.tag is not None and (field.tag >= _FIRST_OWN_TAG or field.name in _TAGS_OF_KAFKA_4)


def _struct(draw, cls, version, flexible):
    known = [each for each in cls.FIELDS if version in each.versions and not _is_unknown_tag(each)]
    fields = [(each.tag, _value(draw, each, version, flexible)) for each in known]
    tagged = [(tag, body) for tag, body in fields if tag is not None and draw.pick(True, False)]
    return b"".join(body for tag, body in fields if tag is None) + (_tags(draw, tagged) if flexible else b"")


def _value(draw, field, version, flexible):
    if field.kind in _SIZES:
        return draw.fixed(draw.pick(0, 1, 2, 100), _SIZES[field.kind])
    nullable = version in field.nullable
    null = nullable and draw.random() < 0.2
    if field.kind == "struct":
        marker = draw.fixed(-1 if null else 1, 1) if nullable else b""
        if nullable and field.tag is not None:
            marker = bytes([not null])
        return marker + (b"" if null else _struct(draw, field.struct, version, flexible))
    if null:
        length, body = -1, b""
    elif field.kind == "array":
        items = draw.several(lambda: _value(draw, field.element, version, flexible), 2)
        length, body = len(items), b"".join(items)
    else:
        body = draw.text()
        length = len(body)
    return (draw.varint(length + 1) if flexible else draw.fixed(length, 2 if field.kind == "string" else 4)) + body


def message(classes, draw):
    cls = draw.choice(classes)
    version = draw.randint(cls.MIN_VERSION, max(_VERSIONS.get(cls.API_KEY, [cls.MAX_VERSION])))
    body = _struct(draw, cls, version, version >= cls.FLEXIBLE_VERSION)
    return f"{cls.__name__} {version}\n".encode() + draw.damaged(body)


def _split(data):
    line, _, body = data.partition(b"\n")
    name, number = line.decode().split()
    return name, int(number), body


def read_message(data):
    """Where the message ends, and the message encoded again. Its flat rows must agree with it."""
    name, version, body = _split(data)
    found, end = decode_both(_BY_NAME[name], body, version)
    if getattr(found, "classic_member_metadata", None) == ClassicMemberMetadata():
        found.classic_member_metadata = None  # Kafka omits the empty struct, we omit null
    return end, found.encode(version)


def header(draw):
    spec = API[draw.choice(list(_VERSIONS))]
    start = int(spec.key).to_bytes(2) + draw.randint(spec.min_version, _VERSIONS[spec.key][-1]).to_bytes(2)
    return start + draw.damaged(draw.fixed(5, 4) + draw.sized(draw.pick(None, draw.text()), 2) + _tags(draw, []))


def read_header(data):
    found, end = decode_request_header(data)
    return found.api_key, found.api_version, found.correlation_id, found.client_id, end


# ZooKeeper's class and its fields: string, buffer, int, long, flag, vector of ACLs, vector of strings.
_JUTE = {
    codes.CREATE: ("CreateRequest", "sbAi"),
    codes.CREATE_TTL: ("CreateTTLRequest", "sbAil"),
    codes.DELETE: ("DeleteRequest", "si"),
    codes.SET_DATA: ("SetDataRequest", "sbi"),
    codes.CHECK: ("CheckVersionRequest", "si"),
    codes.GET_DATA: ("GetDataRequest", "sf"),
    codes.SYNC: ("SyncRequest", "s"),
    codes.SET_ACL: ("SetACLRequest", "sAi"),
    codes.SET_WATCHES: ("SetWatches", "lSSS"),
    codes.SET_WATCHES2: ("SetWatches2", "lSSSSS"),
    codes.REMOVE_WATCHES: ("RemoveWatchesRequest", "si"),
    codes.CHECK_WATCHES: ("CheckWatchesRequest", "si"),
    codes.CREATE2: ("CreateRequest", "sbAi"),
    codes.CREATE_CONTAINER: ("CreateRequest", "sbAi"),
    codes.EXISTS: ("ExistsRequest", "sf"),
    codes.GET_CHILDREN: ("GetChildrenRequest", "sf"),
    codes.GET_CHILDREN2: ("GetChildren2Request", "sf"),
    codes.GET_ACL: ("GetACLRequest", "s"),
    codes.GET_EPHEMERALS: ("GetEphemeralsRequest", "s"),
    codes.GET_ALL_CHILDREN_NUMBER: ("GetAllChildrenNumberRequest", "s"),
}


def jute_fields(draw, layout):
    out = b""
    for letter in layout:
        if letter in "AS":
            count = draw.randrange(3)
            out += draw.fixed(count, 4) + jute_fields(draw, ("iss" if letter == "A" else "s") * count)
        elif letter in "sb":
            out += draw.sized(draw.text())
        else:
            out += draw.fixed(draw.randrange(4), {"i": 4, "l": 8, "f": 1}[letter])
    return out


def jute(draw):
    if draw.random() < 0.8:
        kind = draw.choice(list(_JUTE))
        name, body = _JUTE[kind][0], jute_fields(draw, _JUTE[kind][1])
    else:
        kind, name = codes.MULTI, "Multi"
        ops = draw.several(lambda: draw.pick(codes.CREATE, codes.DELETE, codes.SET_DATA, codes.CHECK))
        body = b"".join(draw.fixed(op, 4) + bytes(5) + jute_fields(draw, _JUTE[op][1]) for op in ops) + b"\xff" * 9
    return f"{name} {kind}\n".encode() + draw.damaged(body)


def leaves(value):
    """Field values in wire order, without null and empty strings, which the server does not always distinguish."""
    if isinstance(value, records.Create):
        value = value[1:] if value.kind == codes.CREATE_TTL else value[1:-1]
    if isinstance(value, list | tuple):
        return [leaf for each in value for leaf in leaves(each)]
    return [] if value in (None, "") else [value]


def read_jute(data):
    _, kind, body = _split(data)
    found = decoding.decode_body(kind, bytes(8) + body)
    if isinstance(found, records.Malformed):
        # Decode again for the reason, which `decode_body` drops.
        decoding._BODIES[kind](Reader(body))
    return leaves(found)

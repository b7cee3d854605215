"""How a record is printed: as a line, by a format string, or as an object."""

from __future__ import annotations

import base64
import binascii
import contextlib
import json
import os
import re
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from odradek.cli.records.schema_options import Decode
from odradek.cli.terminal.table import escaped, escaped_json
from odradek.client.errors import CommandError
from odradek.log.records.record import Header, Record
from odradek.log.topic_partition import TopicPartition
from odradek.network.inputs.json_text import exact_json

Format = Callable[[TopicPartition, Record], bytes]

_TOKEN = re.compile(rb"%(.?)(?:\{([^{}\"%]*)\})?|\\(x[0-9a-fA-F]{2}|[nrt0\\])", re.DOTALL)
_ESCAPES = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"0": b"\0", b"\\": b"\\"}
_SYNONYMS = {"v": "s", "V": "S", "d": "T"}  # rpk's letters for kcat's
_ENCODER = json.JSONEncoder(ensure_ascii=False)
_EPOCH = datetime.fromtimestamp(0, UTC)
_KNOWN = "%t, %p, %o, %T, %T{iso}, %k, %s, %K, %S, %h and %%; %k and %s take {hex} or {base64}"


class Fields(NamedTuple):
    """How keys and values become text. Bytes are written as they are, except to a terminal."""

    null_marker: bytes = b"null"
    is_terminal: bool = False
    decode_key: Decode | None = None
    decode_value: Decode | None = None

    def text(self, data: bytes | None, decode: Decode | None = None, headers: Sequence[Header] = ()) -> bytes:
        if data is None:
            return self.null_marker
        if decode is not None:
            return escaped_json(exact_json(decode(data, headers), _ENCODER)).encode(errors="backslashreplace")
        return escaped(data.decode(errors="backslashreplace"), keep="\n\t").encode() if self.is_terminal else data

    def headers(self, record: Record) -> bytes:
        return b",".join(b"%b=%b" % (self.text(name.encode()), self.text(value)) for name, value in record.headers)

    def facts(self, partition: TopicPartition, record: Record) -> dict[str, object]:
        """The object of ``--json``."""
        return {
            "topic": partition.topic,
            "partition": partition.partition,
            "offset": record.offset,
            "timestamp": record.timestamp,
            "key": _json_field(record.key, self.decode_key, record.headers),
            "value": _json_field(record.value, self.decode_value, record.headers),
            "headers": [{"key": name, "value": _json_field(value)} for name, value in record.headers],
        }


def _json_field(data: bytes | None, decode: Decode | None = None, headers: Sequence[Header] = ()) -> object:
    """Text as it is, other bytes as an object of their base64."""
    if data is None:
        return None
    if decode is not None:
        return decode(data, headers)
    try:
        return data.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(data).decode()}


def literal(text: str) -> str:
    """A format string that prints `text`."""
    return text.replace("\\", "\\\\").replace("%", "%%").replace("{", "\\x7b")


def parse_format(text: str, fields: Fields) -> Format:
    """Raises CommandError for an unknown token."""
    tokens, getters = _tokens(fields), []

    def replace(found: re.Match[bytes]) -> bytes:
        letter, modifier, escape = found.groups()
        if escape is not None:
            return _ESCAPES.get(escape) or bytes.fromhex(escape[1:].decode()).replace(b"%", b"%%")
        if letter == b"%":
            return b"%" + found[0][1:]
        name = os.fsdecode(letter)
        name = _SYNONYMS.get(name, name) + ("" if modifier is None else f"{{{os.fsdecode(modifier)}}}")
        if found.string.startswith(b"%h{", found.start()):
            raise CommandError("--format does not take rpk's %h{...}; %h prints all headers", exit_code=2)
        if name not in tokens:
            raise CommandError(f"--format has the unknown token {os.fsdecode(found[0])!r}; it takes {_KNOWN}", 2)
        getters.append(tokens[name])
        return b"%b"

    template = _TOKEN.sub(replace, os.fsencode(text))
    return lambda partition, record: template % tuple([get(partition, record) for get in getters])


def _tokens(fields: Fields) -> dict[str, Format]:
    def encoded(data: bytes | None, encode: Callable[[bytes], bytes]) -> bytes:
        return fields.null_marker if data is None else encode(data)

    return {
        "t": lambda partition, _: partition.topic.encode(),
        "p": lambda partition, _: b"%d" % partition.partition,
        "o": lambda _, record: b"%d" % record.offset,
        "T": lambda _, record: b"%d" % record.timestamp,
        "T{iso}": lambda _, record: _iso(record.timestamp),
        "k": lambda _, record: fields.text(record.key, fields.decode_key, record.headers),
        "s": lambda _, record: fields.text(record.value, fields.decode_value, record.headers),
        "K": lambda _, record: b"%d" % (-1 if record.key is None else len(record.key)),
        "S": lambda _, record: b"%d" % (-1 if record.value is None else len(record.value)),
        "h": lambda _, record: fields.headers(record),
        "k{hex}": lambda _, record: encoded(record.key, binascii.hexlify),
        "s{hex}": lambda _, record: encoded(record.value, binascii.hexlify),
        "k{base64}": lambda _, record: encoded(record.key, base64.b64encode),
        "s{base64}": lambda _, record: encoded(record.value, base64.b64encode),
    }


def _iso(timestamp: int) -> bytes:
    """The number itself where it is no date: -1, or beyond the year 9999."""
    with contextlib.suppress(OverflowError):
        if timestamp >= 0:
            moment = _EPOCH + timedelta(milliseconds=timestamp)
            return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z").encode()
    return b"%d" % timestamp

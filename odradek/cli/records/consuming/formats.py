"""How a record is printed: the parts that a format string or ``--json`` stands for."""

from __future__ import annotations

import base64
import binascii
import contextlib
import json
import os
import re
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from functools import partial
from operator import attrgetter
from typing import NamedTuple

from odradek.cli.records.lines import Part, json_field
from odradek.cli.records.schema_options import Decode
from odradek.cli.terminal.table import escaped, escaped_json
from odradek.client.errors import CommandError
from odradek.log.records.record import Header, Record
from odradek.log.topic_partition import TopicPartition
from odradek.network.inputs.json_text import exact_json

Format = Callable[[TopicPartition], list[Part]]
"""The parts of the text of a partition's records."""

_TOKEN = re.compile(rb"%(.?)(?:\{([^{}\"%]*)\})?|\\(x[0-9a-fA-F]{2}|[nrt0\\])", re.DOTALL)
_ESCAPES = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"0": b"\0", b"\\": b"\\"}
_SYNONYMS = {"v": "s", "V": "S", "d": "T"}  # rpk's letters for kcat's
_ENCODER = json.JSONEncoder(ensure_ascii=False, default=str)
_EPOCH = datetime.fromtimestamp(0, UTC)
_KNOWN = "%t, %p, %o, %T, %T{iso}, %k, %s, %K, %S, %h and %%; %k and %s take {hex} or {base64}"


class Fields(NamedTuple):
    """How keys and values become text. Bytes are written as they are, except to a terminal."""

    null_marker: bytes = b"null"
    is_terminal: bool = False
    decode_key: Decode | None = None
    decode_value: Decode | None = None

    def text(self, data: bytes | None) -> bytes:
        if data is None:
            return self.null_marker
        return escaped(data.decode(errors="backslashreplace"), keep="\n\t").encode() if self.is_terminal else data

    def headers(self, headers: Sequence[Header]) -> bytes:
        return b",".join(b"%b=%b" % (self.text(name.encode()), self.text(value)) for name, value in headers)

    def part(self, name: str, null: bytes, convert: Callable[[bytes], bytes] | None) -> Part:
        """The key or the value: as JSON if it has a decoder, else through `convert`."""
        decode = self.decode_key if name == "key" else self.decode_value
        if decode is None:
            return Part(name, null, convert)
        return Part("record", convert=partial(_decoded, attrgetter(name), decode, null))


def _decoded(field: Callable[[Record], bytes | None], decode: Decode, null: bytes, record: Record) -> bytes:
    if (data := field(record)) is None:
        return null
    return escaped_json(decoded_text(decode, data, record.headers)).encode(errors="backslashreplace")


def decoded_text(decode: Decode, data: bytes, headers: Sequence[Header]) -> str:
    """A key or value as JSON text. Raises CommandError."""
    return exact_json(decode(data, headers), _ENCODER)


def json_format(fields: Fields, partition_counts: Mapping[str, int] | None = None, more: bytes = b"") -> Format:
    """An object on a line, with its topic's current count if there is one. `more` has members, each after a comma."""

    def start(partition: TopicPartition) -> bytes:
        count = (partition_counts or {}).get(partition.topic)
        place = b'{"topic": %b, "partition": %d, ' % (json_field(partition.topic.encode()), partition.partition)
        return place + (b'"partition_count": %d, ' % count if count else b"") + b'"offset": '

    rest = [
        *(Part("offset"), Part("text", b', "timestamp": '), Part("timestamp")),
        *(Part("text", b', "key": '), fields.part("key", b"null", json_field)),
        *(Part("text", b', "value": '), fields.part("value", b"null", json_field)),
        *(Part("text", b', "headers": ['), Part("headers", b"", _json_headers), Part("text", b"]%b}\n" % more)),
    ]
    return lambda partition: [Part("text", start(partition)), *rest]


def _json_headers(headers: Sequence[Header]) -> bytes:
    pair = b'{"key": %b, "value": %b}'
    return b", ".join(
        [pair % (json_field(name.encode()), b"null" if data is None else json_field(data)) for name, data in headers]
    )


def literal(text: str) -> str:
    """A format string that prints `text`."""
    return text.replace("\\", "\\\\").replace("%", "%%").replace("{", "\\x7b")


def parse_format(text: str, fields: Fields) -> Format:
    """Parse a `--format` string into the parts to print for a record. Raises CommandError for an unknown token."""
    tokens = _tokens(fields)
    pieces: list[Part | Callable[[TopicPartition], Part]] = []
    source, plain, at = os.fsencode(text), b"", 0
    for found in _TOKEN.finditer(source):
        letter, modifier, escape = found.groups()
        plain, at = plain + source[at : found.start()], found.end()
        if escape is not None:
            plain += _ESCAPES.get(escape) or bytes.fromhex(escape[1:].decode())
            continue
        if letter == b"%":
            plain += found[0][1:]
            continue
        name = os.fsdecode(letter)
        name = _SYNONYMS.get(name, name) + ("" if modifier is None else f"{{{os.fsdecode(modifier)}}}")
        if source.startswith(b"%h{", found.start()):
            raise CommandError("--format does not take rpk's %h{...}; %h prints all headers", exit_code=2)
        if name not in tokens:
            raise CommandError(f"--format has the unknown token {os.fsdecode(found[0])!r}; it takes {_KNOWN}", 2)
        pieces += [Part("text", plain), tokens[name]] if plain else [tokens[name]]
        plain = b""
    pieces.append(Part("text", plain + source[at:]))
    return lambda partition: [each if isinstance(each, Part) else each(partition) for each in pieces]


def _tokens(fields: Fields) -> dict[str, Part | Callable[[TopicPartition], Part]]:
    null, shown = fields.null_marker, fields.text if fields.is_terminal else None
    return {
        "t": lambda partition: Part("text", partition.topic.encode()),
        "p": lambda partition: Part("text", b"%d" % partition.partition),
        "o": Part("offset"),
        "T": Part("timestamp"),
        "T{iso}": Part("timestamp", convert=_iso),
        "k": fields.part("key", null, shown),
        "s": fields.part("value", null, shown),
        "K": Part("key", b"-1", _size),
        "S": Part("value", b"-1", _size),
        "h": Part("headers", b"", fields.headers),
        "k{hex}": Part("key", null, binascii.hexlify),
        "s{hex}": Part("value", null, binascii.hexlify),
        "k{base64}": Part("key", null, base64.b64encode),
        "s{base64}": Part("value", null, base64.b64encode),
    }


def _size(data: bytes) -> bytes:
    return b"%d" % len(data)


def _iso(timestamp: int) -> bytes:
    """The number itself where it is no date: -1, or beyond the year 9999."""
    with contextlib.suppress(OverflowError):
        if timestamp >= 0:
            moment = _EPOCH + timedelta(milliseconds=timestamp)
            return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z").encode()
    return b"%d" % timestamp

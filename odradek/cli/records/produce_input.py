"""The input of ``odradek produce``: lines as they arrive, and the records that they stand for.

With a value schema and no `--key-separator`, a record is a JSON value instead of a line. JSON may also be in UTF-16,
and `--input json-values` stores each value as its text on one line.
"""

from __future__ import annotations

import base64
import codecs
import itertools
import json
import os
import re
import stat
from collections.abc import Callable
from typing import Any, BinaryIO, NamedTuple, TypeGuard

from odradek.client.errors import CommandError
from odradek.network.inputs.json_text import parse_number
from odradek.network.inputs.limits import LimitError, load_json
from odradek.network.inputs.text_files import marked_encoding, may_become_mark
from odradek.platform.pipe_rounds import begin_round
from odradek.platform.streams import wait_for_input
from odradek.reporting.plurals import counted

MAX_LINE_BYTES = 64 * 1024 * 1024
_READ_BYTES = 256 * 1024
_LONG_LINE_BYTES = 1024
_JSON_FIELDS = frozenset({
    "key", "value", "headers", "timestamp", "topic", "partition", "partition_count", "offset", "undecoded",
})  # fmt: skip
_KCAT_FIELDS = frozenset({
    "topic", "partition", "offset", "tstype", "ts", "broker", "headers", "key", "payload", "key_schema_id",
    "value_schema_id",
})  # fmt: skip
_BARE_RETURN = re.compile(rb"\r[^\r]")

Headers = tuple[tuple[str, bytes | None], ...]
Parsed = tuple[bytes | None, bytes | None, Headers, int | None, object]
"""Key, value, headers, and the timestamp and the partition if the input has them. The last is for `kept_partition`."""
Encode = Callable[[object], bytes]
"""Encodes a JSON value with a schema. Raises `BadLine`."""


class CountedPartition(NamedTuple):
    """A line's partition, and the number of partitions of the topic that the record was read from."""

    number: object
    out_of: int


class BadLine(Exception):
    """A line that is not a record. The text completes "line N ..."."""


class LongLine(BadLine):
    """A line exceeds `MAX_LINE_BYTES`. `LineReader.unread` has its beginning."""


class LineReader:
    """Complete lines of a stream, without their ends and without a UTF-8 byte order mark.

    A stream that `is_text` becomes UTF-8 if its mark names another encoding, as after PowerShell's `>`.
    """

    def __init__(self, source: BinaryIO, *, is_text: bool = False) -> None:
        self._source: Any = source
        self._is_text = is_text
        self._head: bytes | None = b""
        """The first bytes, until they show whether there is a mark."""
        self._mark: tuple[bytes, str | None] = b"", None
        """The mark that the first line still has, and its encoding."""
        self._decoder: codecs.IncrementalDecoder | None = None
        self._partial = bytearray()
        self._is_first = True
        self.bytes_read = 0
        self.is_finished = False
        self.has_bare_returns = False
        """Whether the first line is text with a CR inside, as in a file whose lines end with CR alone."""
        try:
            mode = os.fstat(source.fileno()).st_mode
        except (OSError, ValueError):  # a stream in memory
            mode = stat.S_IFREG
        self.is_live = not stat.S_ISREG(mode)
        """Whether a read may have to wait, as on a pipe or a terminal."""
        self._rounds = itertools.count() if stat.S_ISFIFO(mode) else None

    def confirm(self) -> None:
        """Tell a pipe's writer that the records so far are stored. Call it first before anything is read."""
        if self._rounds is not None:
            begin_round(self._source, next(self._rounds))

    def read(self, wait_s: float | None = None) -> list[bytes]:
        """The lines that one read completes; none if nothing arrives within `wait_s`. Raises `BadLine`."""
        data = self.read_bytes(wait_s)
        if not data and not self.is_finished:
            return []
        lines = _split_lines(data)
        if self._is_first and _BARE_RETURN.search(self._partial[-1:] + lines[0]):
            self.has_bare_returns |= b"\0" not in self._partial[:_READ_BYTES] + lines[0]
        if len(self._partial) + len(lines[0]) >= MAX_LINE_BYTES:
            self._partial += data
            raise LongLine(f"is longer than {MAX_LINE_BYTES} bytes")
        rest = lines.pop() if data else b""
        if lines:
            lines[0] = bytes(self._partial) + lines[0]
            self._partial.clear()
        self._partial += rest
        if not lines or (self.is_finished and not lines[0]):
            return []
        if self._is_first:
            self._is_first = False
            lines[0] = _without_mark(lines[0], *self._mark)
        has_returns = b"\r" in data or lines[0].endswith(b"\r")
        return [line.removesuffix(b"\r") for line in lines] if has_returns else lines

    def read_bytes(self, wait_s: float | None = None) -> bytes:
        """What one read gives, which may end inside a line. Raises `BadLine`."""
        if self.is_live and not wait_for_input(self._source, wait_s):
            return b""
        data: bytes = self._source.read1(_READ_BYTES)
        self.bytes_read += len(data)
        self.is_finished = not data
        if self._head is not None:
            data = self._head = self._head + data
            if not self.is_finished and may_become_mark(data):
                return b""
            self._head, (mark, encoding) = None, marked_encoding(data)
            if self._is_text and encoding not in (None, "UTF-8"):
                self._decoder, data = codecs.getincrementaldecoder(str(encoding))(), data[len(mark) :]
            else:
                self._mark = mark, encoding
        try:
            return data if self._decoder is None else self._decoder.decode(data, self.is_finished).encode()
        except UnicodeDecodeError as error:
            raise BadLine(f"or a later one is not valid {error.encoding.upper()}: {error.reason}") from None

    def unread(self) -> bytes:
        """What `read` has taken from the stream and not returned, for a caller that goes on with `read_bytes`."""
        rest, self._partial = bytes(self._partial), bytearray()
        return rest


def _split_lines(data: bytes) -> list[bytes]:
    """Split at each LF. `split` looks at one byte after another, so long lines are cut with `find`."""
    lines, start = list[bytes](), 0
    while (end := data.find(b"\n", start)) >= 0:
        if end < len(lines) * _LONG_LINE_BYTES:
            return lines + data[start:].split(b"\n")
        lines.append(data[start:end])
        start = end + 1
    return [*lines, data[start:]]


def _without_mark(line: bytes, mark: bytes, encoding: str | None) -> bytes:
    """The first line without a UTF-8 byte order mark. Binary input that begins like a mark is left alone."""
    if encoding is None:
        return line
    try:
        text = codecs.getincrementaldecoder(encoding)().decode(line[len(mark) :])
    except UnicodeDecodeError:
        return line
    if encoding == "UTF-8":
        return line[len(mark) :]
    if b"\0" in line and "".join(text.split()).isprintable():
        raise CommandError(
            f"the input is {encoding} text; convert it to UTF-8, or add --input json-values if it is JSON", exit_code=2
        )
    return line


def encoded(text: bytes, encode: Encode | None, name: str, parse_float: Callable[[str], float] = parse_number) -> bytes:
    """The text itself, or with a schema the JSON value in it. Raises `BadLine`."""
    if encode is None:
        return text
    try:
        value = load_json(text, parse_float)
    except LimitError as error:
        raise BadLine(f"has a {name} that cannot be read: {error}") from None
    except ValueError as error:
        raise BadLine(f"has a {name} that is not valid JSON: {error}") from None
    return encode(value)


def parse_json(line: bytes, encode_key: Encode | None = None, encode_value: Encode | None = None) -> Parsed | None:
    """A line as ``odradek consume --json`` or ``kcat -J`` writes it. None for a blank line. Raises `BadLine`."""
    try:
        text, fault = line.decode(), None
    except UnicodeDecodeError as error:  # the strings of kcat hold a record's bytes even if they are not UTF-8
        text, fault = line.decode(errors="surrogateescape"), error
    text = text.removeprefix("\ufeff")
    try:
        record = load_json(text, parse_number if encode_key or encode_value else None)
    except LimitError as error:
        raise BadLine(f"cannot be read: {error}") from None
    except ValueError as error:
        if not line.strip():
            return None
        raise BadLine(f"is not valid JSON: {fault or error}") from None
    if fault or not isinstance(record, dict) or "value" not in record:
        if isinstance(record, dict) and "payload" in record and not record.keys().isdisjoint(("offset", "topic", "ts")):
            return _of_kcat(text, record, encode_key, encode_value)
        if fault:
            raise BadLine(f"is not valid JSON: {fault}")
        raise BadLine('is not an object with a "value"; use --input json-values to store each JSON value as it is')
    if not _JSON_FIELDS.issuperset(record):
        raise BadLine(
            f"has the unknown field {min(record.keys() - _JSON_FIELDS)[:100]!r}; the fields are key, value, headers, "
            "timestamp and partition"
        )
    if not isinstance(is_undecoded := record.get("undecoded", False), bool):
        raise BadLine('has an "undecoded" that is not true or false')
    if is_undecoded:
        encode_key = encode_value = None
    timestamp = _timestamp(record.get("timestamp"))
    headers = _headers(listed) if (listed := record.get("headers")) else ()
    key, value = _part(text, record, "key", encode_key), _part(text, record, "value", encode_value)
    partition, count = record.get("partition"), record.get("partition_count")
    if count is not None and (type(count) is not int or count < 1):
        raise BadLine("has a partition_count that is not an integer from 1 on")
    if count is not None and partition is not None:
        partition = CountedPartition(partition, count)
    return key, value, headers, timestamp, partition


def _headers(listed: object) -> Headers:
    if not isinstance(listed, list) or not all(map(_is_header, listed)):
        raise BadLine('has headers that are not a list of {"key": TEXT, "value": ...}')
    pairs = tuple([(header["key"], _data(header.get("value"), "header value")) for header in listed])
    for name, _ in pairs:
        _data(name, "header key")
    return pairs


def _of_kcat(text: str, record: dict[str, Any], encode_key: Encode | None, encode_value: Encode | None) -> Parsed:
    """A line from ``kcat -J`` and its object."""
    if unknown := sorted(record.keys() - _KCAT_FIELDS):
        raise BadLine(f"has the field {unknown[0][:100]!r}, which a complete record of `kcat -J` does not have")

    def raw(field: object, name: str) -> bytes | None:
        try:
            return field.encode(errors="surrogateescape") if isinstance(field, str) else _data(field, name)
        except UnicodeEncodeError:
            raise BadLine(f"has a {name} that is not Unicode text") from None

    def part(name: str, encode: Encode | None) -> bytes | None:
        field = record.get(name)
        if encode is not None and isinstance(field, str) and field.startswith("{"):  # a record that holds JSON
            return encoded(raw(field, name) or b"", encode, name)
        return raw(field, name) if encode is None and isinstance(field, str) else _part(text, record, name, encode)

    flat = record.get("headers") or []
    if not isinstance(flat, list) or len(flat) % 2 or not all(isinstance(name, str) for name in flat[::2]):
        raise BadLine("has headers that are not a list of names and values in turn, as `kcat -J` writes them")
    for name in flat[::2]:
        _data(name, "header key")
    headers = tuple((name, raw(value, "header value")) for name, value in zip(flat[::2], flat[1::2], strict=True))
    key, value = part("key", encode_key), part("payload", encode_value)
    return key, value, headers, _timestamp(record.get("ts")), record.get("partition")


def _timestamp(field: object) -> int | None:
    if field is None or (type(field) is int and -1 <= field < 2**63):
        return field
    raise BadLine("has a timestamp that is not an integer number of milliseconds since 1970")


def kept_partition(field: object, count: int) -> int:
    """A line's partition, for a topic that has `count` partitions; -1 if its source had another number.

    Raises `BadLine`.
    """
    if isinstance(field, CountedPartition):
        return kept_partition(field.number, count) if field.out_of == count else -1
    if type(field) is not int or field < 0:
        raise BadLine("has a partition that is not an integer from 0 on; correct it, or add --ignore-partition")
    if field >= count:
        raise BadLine(
            f"has partition {field}, but the topic has {counted(count, 'partition')}; add partitions, or place the "
            "records by their keys with --ignore-partition"
        )
    return field


def _part(text: str, record: dict[str, Any], name: str, encode: Encode | None) -> bytes | None:
    """Return the bytes for the member `name` of a JSON record.

    Without a schema, a number, boolean, array or object is stored as it is written, so no digit changes.
    """
    field = record.get(name)
    if encode is not None or field is None or isinstance(field, str) or _is_binary(field):
        return _data(field, name, encode)
    try:
        return _member_texts(text)[name].encode()
    except ValueError as error:
        raise BadLine(f"is not valid JSON: {error}") from None


def _refuse_constant(name: str) -> None:
    raise ValueError(f"{name} is not a JSON number")


_SCANNER = json.JSONDecoder(parse_constant=_refuse_constant)


def _member_texts(text: str) -> dict[str, str]:
    """The source text of each member of a valid JSON object. Raises ValueError for NaN and Infinity."""
    found, position = {}, text.index("{") + 1
    while text[position := _after_separators(text, position)] != "}":
        name, position = _SCANNER.raw_decode(text, position)
        start = _after_separators(text, position)
        _, position = _SCANNER.raw_decode(text, start)
        found[name] = text[start:position]
    return found


def _after_separators(text: str, position: int) -> int:
    while text[position] in " \t\r\n:,":
        position += 1
    return position


def _is_binary(field: object) -> TypeGuard[dict[str, Any]]:
    return isinstance(field, dict) and field.keys() == {"base64"}


def _is_header(header: object) -> bool:
    return isinstance(header, dict) and isinstance(header.get("key"), str) and header.keys() <= {"key", "value"}


def _data(field: object, name: str, encode: Encode | None = None) -> bytes | None:
    if field is None:
        return None
    if encode is not None:
        return encode(field)
    try:
        if isinstance(field, str):
            return field.encode()
        if _is_binary(field):
            return base64.b64decode(field["base64"], validate=True)
    except (ValueError, TypeError):
        if _is_binary(field):
            raise BadLine(f'has a {name} whose "base64" is not valid base64 text') from None
    raise BadLine(f'has a {name} that is not Unicode text, null or {{"base64": ...}}')

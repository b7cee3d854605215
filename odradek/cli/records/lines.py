"""The loops of ``odradek produce`` and ``odradek consume``: lines become records, and records become lines.

Cython compiles this file with the types of `lines.pxd`.
"""

from __future__ import annotations

from base64 import b64encode
from json.encoder import encode_basestring
from os import fsdecode
from typing import TYPE_CHECKING, Any
from zlib import crc32

from odradek.cli.records.produce_input import BadLine, encoded, kept_partition
from odradek.cli.terminal.table import escaped_json
from odradek.client.java_hash import murmur2
from odradek.log.records.core import Reader, Writer
from odradek.log.records.record import Record

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from odradek.cli.records.produce_input import Encode, Headers, Parsed

_BUFFERED_BYTES = 8 * 1024 * 1024
"""In the batches of all partitions together."""
_DELTA_BYTES = 12
"""A record is at most this much larger in a batch than alone."""
_TEXT_BYTES = 256 * 1024

_KINDS = ("text", "key", "value", "headers", "offset", "timestamp", "record")
_TEXT, _KEY, _VALUE, _HEADERS, _OFFSET, _TIMESTAMP = range(6)


class TextFormat:
    """A line is a value, or a key, the separator and a value."""

    def __init__(
        self,
        separator: bytes | None = None,
        null_marker: bytes | None = None,
        encode_key: Encode | None = None,
        encode_value: Encode | None = None,
    ) -> None:
        self.separator = separator
        self.null_marker = null_marker
        self.encode_key = encode_key
        self.encode_value = encode_value

    def parse(self, line: bytes) -> Parsed | None:
        """None for a line that is skipped. Raises `BadLine`."""
        key = None
        if self.separator is not None:
            text, found, value = line.partition(self.separator)
            if not found:
                if not line.strip():
                    return None
                raise BadLine(f"has no key separator {fsdecode(self.separator)!r}")
            key, line = self._field(text, self.encode_key, "key"), value
        elif self.encode_value is not None and not line.strip():
            return None
        return key, self._field(line, self.encode_value, "value"), (), None, None

    def _field(self, text: bytes, encode: Encode | None, name: str) -> bytes | None:
        if self.null_marker is not None and text == self.null_marker:
            return None
        return text if encode is None else encoded(text, encode, name)


class Pending:
    """The records of a partition's next batch, and their numbers in the input."""

    def __init__(self, writer: Writer, timestamp: int) -> None:
        self.writer = writer
        self.numbers: list[int] = []
        self.base_timestamp = max(timestamp, 0)  # so that every delta fits 64 bits
        self.max_timestamp = timestamp


class Batcher:
    """Places records in batches. `send` must `remove` a partition's batch, and `flush` all, and await the responses.

    A batch has at most `limit` bytes of records. One larger than `known_to_fit` is sent alone, so that nothing after
    it is stored if it is refused. Records without a key go to `sticky`; if it `is_fixed`, so do those with one.
    Keys are placed as the Java client places them, or as librdkafka does if it `uses_crc32`.
    """

    def __init__(
        self, partitions: int, sticky: int, is_fixed: bool, send: Callable[[int], None], flush: Callable[[], None]
    ) -> None:
        self.partitions = partitions
        self.sticky = sticky
        self.is_fixed = is_fixed
        self.send = send
        self.flush = flush
        self.uses_crc32 = False
        self.limit = self.known_to_fit = self.buffered = 0
        self.pending: dict[int, Pending] = {}
        self.spare: Writer | None = None

    def add(
        self, key: bytes | None, value: bytes | None, headers: Headers, timestamp: int, number: int, partition: int
    ) -> None:
        """Add a record, after sending what has to make room for it. The partition -1 is chosen here."""
        if partition < 0 and key is not None and not self.is_fixed:
            if not self.uses_crc32:
                partition = (murmur2(key, 0, len(key)) & 0x7FFFFFFF) % self.partitions
            elif key:  # librdkafka treats an empty key as none
                partition = crc32(key) % self.partitions
        is_sticky = partition < 0
        while True:
            if is_sticky:
                partition = self.sticky
            batch = self.pending.get(partition)
            if batch is None:
                batch = Pending(self.spare or Writer(), timestamp)
                self.spare = None
            writer = batch.writer
            start = writer.size
            writer.put_record(timestamp - batch.base_timestamp, len(batch.numbers), key, value, headers)
            is_untried = writer.size - start > self.known_to_fit + _DELTA_BYTES
            if (is_untried or self.buffered > _BUFFERED_BYTES) and self.pending:
                writer.size = start
                self.flush()
            elif start and writer.size > self.limit:
                writer.size = start
                self.send(partition)
            else:
                break
        if not start:
            self.pending[partition] = batch
        batch.numbers.append(number)
        batch.max_timestamp = max(batch.max_timestamp, timestamp)
        self.buffered += writer.size - start
        if is_untried:
            self.flush()

    def remove(self, partition: int) -> None:
        """The partition's batch has been copied for sending."""
        writer = self.pending.pop(partition).writer
        self.buffered -= writer.size
        writer.size = 0
        self.spare = writer
        if partition == self.sticky and not self.is_fixed:
            self.sticky = (partition + 1) % self.partitions


class Intake:
    """Parses texts, and completes their records with the options. If it `is_placed`, a text chooses its partition."""

    def __init__(
        self, parse: Callable[[bytes], Parsed | None], key: bytes | None, headers: Headers, is_placed: bool
    ) -> None:
        self.parse = parse
        self.key = key
        self.headers = headers
        self.is_placed = is_placed
        self.number = 0
        """Of the last text that was passed on or skipped."""
        self.has_records = False

    def add(
        self, batcher: Batcher, texts: Iterable[tuple[int, bytes]], now: int, check: Callable[[int, int], bool] | None
    ) -> None:
        """`check` gets the texts' own timestamps and their numbers, until it returns False. Raises `BadLine`."""
        for number, text in texts:
            record = self.parse(text)
            if record is not None:
                key, value, headers, timestamp, field = record
                partition = -1
                if self.is_placed and field is not None:
                    partition = kept_partition(field, batcher.partitions)
                if timestamp is None:
                    timestamp = now
                elif check is not None and not check(timestamp, number):
                    check = None
                if self.headers:
                    headers += self.headers
                batcher.add(self.key if key is None else key, value, headers, timestamp, number, partition)
                self.has_records = True
            self.number = number


class Part:
    """A piece of a record's text: one of `_KINDS`, which `convert` turns into bytes. Without it, bytes stay as they are
    and numbers are decimal. `text` stands for null, for no headers, and for the kind "text"."""

    def __init__(self, kind: str, text: bytes = b"", convert: Callable[[Any], bytes] | None = None) -> None:
        self.kind = _KINDS.index(kind)
        self.text = text
        self.convert = convert


class Renderer:
    """Turns the records of one batch after another into `texts`. `count` is the number of all so far."""

    def __init__(self) -> None:
        self.reader = Reader(b"")
        self.texts: list[bytes] = []
        self.size = self.count = 0

    def begin(self, reader: Reader, offset: int, timestamp: int, has_deltas: bool) -> None:
        """Turn to other records, with their base offset and timestamp. Without deltas, all have that timestamp."""
        self.reader = reader
        self.base_offset = offset
        self.base_timestamp = timestamp
        self.has_deltas = has_deltas
        self.done = 0
        """The offset delta after the last record that was rendered or skipped."""

    def render(self, parts: list[Part], first: int, end: int, maximum: int) -> bool:
        """Add the records with offset deltas from `first` up to `end`. Returns whether the batch has ended.

        It stops earlier when `count` is `maximum`, or it `is_full`. Raises InvalidRecordError, and what a
        part raises, in which case the record has left no text, and `add` or `skip` may deal with it.
        """
        reader = self.reader
        while self.count != maximum and not self.is_full():
            if not reader.next():
                return True
            if first <= reader.offset_delta < end:
                self.add(parts)
        return False

    def add(self, parts: list[Part]) -> None:
        """Add the current record."""
        texts = self.texts
        before = len(texts)
        try:
            for part in parts:
                text = part.text if part.kind == _TEXT else self._text(part)
                texts.append(text)
                self.size += len(text)
        except BaseException:
            del texts[before:]
            raise
        self.count += 1
        self.skip()

    def skip(self) -> None:
        self.done = self.reader.offset_delta + 1

    def offset(self) -> int:
        """Of the current record."""
        return self.base_offset + self.reader.offset_delta

    def is_full(self) -> bool:
        """Whether it is time to `take` the texts."""
        return self.size >= _TEXT_BYTES

    def take(self) -> bytes:
        text = b"".join(self.texts)
        self.texts = []
        self.size = 0
        return text

    def _timestamp(self) -> int:
        return self.base_timestamp + self.reader.timestamp_delta if self.has_deltas else self.base_timestamp

    def _text(self, part: Part) -> bytes:
        reader = self.reader
        found: Any
        if part.kind == _VALUE:
            found = reader.value()
        elif part.kind == _KEY:
            found = reader.key()
        elif part.kind == _HEADERS:
            found = reader.headers() if reader.header_count else None
        elif part.kind == _OFFSET:
            return str(self.offset()).encode()
        elif part.kind == _TIMESTAMP:
            found = self._timestamp()
            if part.convert is None:
                return str(found).encode()
        else:
            found = Record(self.offset(), self._timestamp(), reader.key(), reader.value(), reader.headers())
        if found is None:
            return part.text
        text: bytes = found if part.convert is None else part.convert(found)
        return text


def json_field(data: bytes) -> bytes:
    """Text as a JSON string, other bytes as an object of their base64."""
    try:
        text = encode_basestring(data.decode())
    except UnicodeDecodeError:
        return b'{"base64": "' + b64encode(data) + b'"}'
    return (text if text.isascii() and "\x7f" not in text else escaped_json(text)).encode()

"""The loops of ``odradek produce``, ``consume`` and ``copy``: lines become records, and records lines or batches.

Cython compiles this file with the types of `lines.pxd`.
"""

from __future__ import annotations

import math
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
_LEAST, _MOST = -(2**63), 2**63 - 1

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
    Keys are placed as the Java client places them, or as librdkafka does if it `uses_crc32`. While
    `before_hashing` is set, it is called before a key is placed.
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
        self.before_hashing: Callable[[], None] | None = None
        self.limit = self.known_to_fit = self.buffered = 0
        self.pending: dict[int, Pending] = {}
        self.spare: Writer | None = None

    def add(
        self,
        key: bytes | None,
        value: bytes | None,
        headers: Headers,
        timestamp: int,
        number: int,
        partition: int,
        reader: Reader | None = None,
    ) -> None:
        """Add a record, after sending what has to make room for it. The partition -1 is chosen here.

        With a `reader`, the key, value and headers are copied from its current record.
        """
        if partition < 0 and key is not None and not self.is_fixed:
            if self.before_hashing is not None:
                self.before_hashing()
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
            if reader is None:
                writer.put_record(timestamp - batch.base_timestamp, len(batch.numbers), key, value, headers)
            else:
                writer.copy_record(reader, timestamp - batch.base_timestamp, len(batch.numbers))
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


class Walker:
    """Goes through the records of one batch after another, and counts those that it selects. Subclasses `add` them."""

    def __init__(self) -> None:
        self.reader = Reader(b"")
        self.count = 0
        self.select(None, None, None)

    def select(self, first_time: int | None, last_time: int | None, accepts: Callable[[Record], bool] | None) -> None:
        """Take only records with timestamps from the first to the last time, which `accepts` accepts."""
        self.first_time = -math.inf if first_time is None else first_time
        self.last_time = math.inf if last_time is None else last_time
        self.accepts = accepts

    def begin(self, reader: Reader, offset: int, timestamp: int, has_deltas: bool) -> None:
        """Turn to other records, with their base offset and timestamp. Without deltas, all have that timestamp."""
        self.reader = reader
        self.base_offset = offset
        self.base_timestamp = timestamp
        self.has_deltas = has_deltas
        self.first_delta = _within_int64(self.first_time - timestamp)
        self.last_delta = _within_int64(self.last_time - timestamp)
        self.done = 0
        """The offset delta after the last record that was added or skipped."""

    def walk(self, first: int, end: int, maximum: int) -> bool:
        """Add the selected records with offset deltas from `first` up to `end`. Returns whether the batch has ended.

        It stops earlier when `count` is `maximum`, or it `is_full`. Raises InvalidRecordError, and what `accepts` or
        `add` raises, in which case the record has left no trace, and may still be added or skipped.
        """
        reader = self.reader
        while self.count != maximum and not self.is_full():
            if not reader.next():
                return True
            if first <= reader.offset_delta < end:
                is_in_time = self.first_delta <= self.timestamp_delta() <= self.last_delta
                if is_in_time and (self.accepts is None or self.accepts(self.record())):
                    self.add()
                else:
                    self.skip()
        return False

    def add(self) -> None:
        """Add the current record."""
        self.count += 1
        self.skip()

    def skip(self) -> None:
        self.done = self.reader.offset_delta + 1

    def is_full(self) -> bool:
        return False

    def offset(self) -> int:
        """The offset of the current record."""
        return self.base_offset + self.reader.offset_delta

    def timestamp_delta(self) -> int:
        return self.reader.timestamp_delta if self.has_deltas else 0

    def timestamp(self) -> int:
        return self.base_timestamp + self.timestamp_delta()

    def record(self) -> Record:
        reader = self.reader
        return Record(self.offset(), self.timestamp(), reader.key(), reader.value(), reader.headers())


def _within_int64(number: float) -> int:
    return int(max(_LEAST, min(number, _MOST)))


class Forwarder(Walker):
    """Adds records to a batcher, if it has one: to `partition`, or for -1 by their keys.

    A record's number is its offset plus `shift`. `oldest` is the lowest timestamp so far, among records that have one.
    """

    def __init__(self, batcher: Batcher | None) -> None:
        Walker.__init__(self)
        self.batcher = batcher
        self.partition = -1
        self.shift = 0
        self.oldest: int | None = None

    def add(self) -> None:
        timestamp = self.timestamp()
        if self.batcher is not None:
            key = self.reader.key() if self.partition < 0 else None
            self.batcher.add(key, None, (), timestamp, self.offset() + self.shift, self.partition, self.reader)
        if (self.oldest is None or timestamp < self.oldest) and timestamp >= 0:
            self.oldest = timestamp
        Walker.add(self)


class Renderer(Walker):
    """Turns records into `texts`, by its `parts`."""

    def __init__(self) -> None:
        Walker.__init__(self)
        self.parts: list[Part] = []
        self.texts: list[bytes] = []
        self.size = 0

    def add(self) -> None:
        self.render(self.parts)

    def render(self, parts: list[Part]) -> None:
        """Add the current record with these parts."""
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
        Walker.add(self)

    def is_full(self) -> bool:
        """Whether it is time to `take` the texts."""
        return self.size >= _TEXT_BYTES

    def take(self) -> bytes:
        text = b"".join(self.texts)
        self.texts = []
        self.size = 0
        return text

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
            found = self.timestamp()
            if part.convert is None:
                return str(found).encode()
        else:
            found = self.record()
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

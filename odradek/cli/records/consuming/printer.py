"""Writes fetched records to standard output."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from typing import BinaryIO

from odradek.cli.records.consuming.formats import Format
from odradek.cli.records.consuming.receipts import Pipe
from odradek.cli.records.lines import Part, Renderer
from odradek.cli.records.undecodable import Undecodable
from odradek.cli.terminal.output import warn
from odradek.client.batches import Batch, Fetched, reading
from odradek.client.errors import CommandError
from odradek.log.records.batch import LOG_APPEND_TIME, RecordBatch
from odradek.log.records.core import Reader
from odradek.log.records.record import encode_record, iter_records, reader_of
from odradek.log.topic_partition import TopicPartition
from odradek.platform.streams import is_broken_pipe

_FAR = 2**62
"""Beyond every offset delta and every count."""


class Printer:
    """If it `is_lenient`, a record that cannot be decoded gets the format `raw`, or is skipped without one.

    `finish` rewrites the text of whole records.
    """

    def __init__(
        self,
        out: BinaryIO,
        form: Format,
        maximum: int | None,
        *,
        is_lenient: bool = False,
        raw: Format | None = None,
        finish: Callable[[bytes], bytes] = lambda text: text,
    ) -> None:
        self._out = out
        self._form = form
        self._maximum = maximum
        self._is_lenient = is_lenient
        self._raw = raw
        self._finish = finish
        self._renderer = Renderer()
        self.pipe = Pipe(out)
        self.timestamp_type = -1
        """That of the batch whose record is being rendered; -1 for none."""
        self.failure: CommandError | None = None
        """Why the record after the last printed one could not be read or decoded."""

    @property
    def count(self) -> int:
        return self._renderer.count

    def room(self) -> int | None:
        """How many more records are printed; None without a maximum."""
        return None if self._maximum is None else self._maximum - self.count

    def wants_more(self) -> bool:
        return not self.pipe.is_closed() and self.failure is None and self.count != self._maximum

    def print(self, fetched: Fetched) -> int:
        """Returns the offset before which all records are written. Raises CommandError if writing fails."""
        try:
            end = self._print(fetched)
            self._write()
            return end
        except OSError as error:
            # Whatever is still buffered would fail again when the interpreter exits.
            with open(os.devnull, "wb") as nowhere:
                os.dup2(nowhere.fileno(), self._out.fileno())
            if not is_broken_pipe(error):
                raise CommandError(f"cannot write the records: {error.strerror}") from None
            self.pipe.close()
            return fetched.first

    def _print(self, fetched: Fetched) -> int:
        end, parts = fetched.first, self._form(fetched.partition)
        try:
            for batch in fetched.batches:
                self.timestamp_type = batch.timestamp_type
                with reading(fetched.partition, batch.base_offset):
                    for base in self._runs(batch):
                        try:
                            self._render(fetched, parts, base)
                        finally:
                            end = base + self._renderer.done if self._renderer.done else end
                        if self.count == self._maximum:
                            return end
        except CommandError as error:
            self.failure = error
            return end
        return fetched.end

    def _runs(self, batch: Batch) -> Iterator[int]:
        """Turn the renderer to a batch, or to each message of the old formats, and yield the base offset."""
        batch.ensure_valid()
        if not isinstance(batch, RecordBatch):
            for each in iter_records(batch):
                reader = Reader(encode_record(0, 0, each.key, each.value))
                reader.begin(0, reader.end, 1)
                self._renderer.begin(reader, each.offset, each.timestamp, False)
                yield each.offset
        else:
            has_deltas = batch.timestamp_type != LOG_APPEND_TIME
            timestamp = batch.base_timestamp if has_deltas else batch.max_timestamp
            self._renderer.begin(reader_of(batch), batch.base_offset, timestamp, has_deltas)
            yield batch.base_offset

    def _render(self, fetched: Fetched, parts: list[Part], base: int) -> None:
        renderer, has_ended = self._renderer, False
        first, end = (max(-_FAR, min(each - base, _FAR)) for each in (fetched.first, fetched.end))
        maximum = _FAR if self._maximum is None else min(self._maximum, _FAR)
        while not has_ended and renderer.count != maximum:
            try:
                has_ended = renderer.render(parts, first, end, maximum)
            except CommandError as error:
                self._pass(fetched.partition, error)
            if renderer.is_full():
                self._write()

    def _pass(self, partition: TopicPartition, error: CommandError) -> None:
        """Go on after a record that has no text, or raise CommandError."""
        place = f"{partition}, offset {self._renderer.offset()}"
        if not (self._is_lenient and isinstance(error, Undecodable)):
            raise CommandError(f"{place}: {error}") from None
        warn(f"{place} is {'printed raw' if self._raw else 'skipped'}: {error.reason}")
        if self._raw is None:
            self._renderer.skip()
        else:
            self._renderer.add(self._raw(partition))

    def _write(self) -> None:
        rest = memoryview(self._finish(self._renderer.take()))
        while rest:  # an unbuffered stream may take only a part
            size = self._out.write(rest)
            self.pipe.written += size
            rest = rest[size:]
        self._out.flush()

"""Writes fetched records to standard output."""

from __future__ import annotations

import os
import select
import stat
from typing import BinaryIO

from odradek.cli.records.undecodable import Lenient
from odradek.client.batches import Batch, Fetched, reading
from odradek.client.errors import CommandError
from odradek.log.records.batch import RecordBatch
from odradek.log.records.record_values import record_values
from odradek.platform.streams import is_broken_pipe

_WRITE_BYTES = 256 * 1024


class Printer:
    """With a `null_marker`, `form` prints only the value and a newline, and whole batches take a faster path."""

    def __init__(self, out: BinaryIO, form: Lenient, maximum: int | None, null_marker: bytes | None = None) -> None:
        self._out = out
        self._form = form
        self._maximum = maximum
        self._null_marker = null_marker
        self._pending = bytearray()
        self._pipe = _watched_pipe(out)
        self.count = 0
        self.timestamp_type = -1
        """That of the batch whose record `form` is given; -1 for none."""
        self.is_closed = False
        """Whether the reader of the output has exited."""
        self.failure: CommandError | None = None
        """Why the record after the last printed one could not be read or decoded."""

    def room(self) -> int | None:
        """How many more records are printed; None without a maximum."""
        return None if self._maximum is None else self._maximum - self.count

    def wants_more(self) -> bool:
        if self._pipe is not None and self._pipe.poll(0):
            self.is_closed = True
        return not self.is_closed and self.failure is None and self.count != self._maximum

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
            self.is_closed = True
            return fetched.first

    def _print(self, fetched: Fetched) -> int:
        end = fetched.first
        try:
            for batch in fetched.batches:
                if self._print_whole(fetched, batch):
                    end = batch.last_offset + 1
                    continue
                self.timestamp_type = batch.timestamp_type
                for record in fetched.records(batch):
                    try:
                        text = self._form(fetched.partition, record)
                    except CommandError as error:
                        raise CommandError(f"{fetched.partition}, offset {record.offset}: {error}") from None
                    if text is not None:
                        self._add(text, 1)
                    end = record.offset + 1
                    if self.count == self._maximum:
                        return end
        except CommandError as error:
            self.failure = error
            return end
        return fetched.end

    def _print_whole(self, fetched: Fetched, batch: Batch) -> bool:
        if self._null_marker is None or not isinstance(batch, RecordBatch):
            return False
        is_inside = fetched.first <= batch.base_offset and batch.last_offset < fetched.end
        if not is_inside or (self._maximum is not None and self.count + batch.record_count >= self._maximum):
            return False
        with reading(fetched.partition, batch.base_offset):
            batch.ensure_valid()
            values = record_values(batch, self._null_marker)
        self._add(b"\n".join([*values, b""]), len(values))
        return True

    def _add(self, text: bytes, count: int) -> None:
        self._pending += text
        self.count += count
        if len(self._pending) >= _WRITE_BYTES:
            self._write()

    def _write(self) -> None:
        while self._pending:  # an unbuffered stream may take only a part
            del self._pending[: self._out.write(self._pending)]
        self._out.flush()


def _watched_pipe(out: BinaryIO) -> select.poll | None:
    """Reports a pipe whose reader has exited, also while there is nothing to write. Without `poll`, only a write
    finds that out."""
    try:
        if not hasattr(select, "poll") or not stat.S_ISFIFO(os.fstat(out.fileno()).st_mode):
            return None
    except (OSError, ValueError):  # a stream in memory
        return None
    poller = select.poll()
    poller.register(out.fileno(), select.POLLERR)
    return poller

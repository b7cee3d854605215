"""Writes fetched records to standard output."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import BinaryIO

from odradek.cli.records.consuming.formats import Format
from odradek.cli.records.consuming.receipts import Pipe
from odradek.cli.records.consuming.walk import RecordWalk
from odradek.cli.records.lines import Renderer
from odradek.client.batches import Batch, Fetched
from odradek.client.errors import CommandError
from odradek.log.topic_partition import TopicPartition
from odradek.platform.streams import is_broken_pipe


class Printer(RecordWalk):
    """Prints records in a format. `raw` is that of undecodable ones, and `finish` rewrites the text of whole ones."""

    VERB = "printed"

    def __init__(
        self,
        out: BinaryIO,
        form: Format,
        maximum: int | None,
        *,
        on_error: str | None = None,
        raw: Format | None = None,
        finish: Callable[[bytes], bytes] = lambda text: text,
    ) -> None:
        self._renderer = Renderer()
        super().__init__(self._renderer, maximum, on_error)
        self._out = out
        self._form = form
        self._raw = raw or form
        self._finish = finish
        self.pipe = Pipe(out)
        self.timestamp_type = -1
        """That of the batch whose record is being rendered; -1 for none."""

    def wants_more(self) -> bool:
        return not self.pipe.is_closed() and super().wants_more()

    def print(self, fetched: Fetched) -> int:
        """Returns the offset before which all records are written. Raises CommandError if writing fails."""
        self._renderer.parts = self._form(fetched.partition)
        try:
            self.walk(fetched)
            self._make_room()
        except OSError as error:
            # Whatever is still buffered would fail again when the interpreter exits.
            with open(os.devnull, "wb") as nowhere:
                os.dup2(nowhere.fileno(), self._out.fileno())
            if not is_broken_pipe(error):
                raise CommandError(f"cannot write the records: {error.strerror}") from None
            self.pipe.close()
            return fetched.first
        self.pipe.is_complete = self.room() == 0
        return self.end

    def _begin(self, batch: Batch) -> None:
        self.timestamp_type = batch.timestamp_type

    def _add_raw(self, partition: TopicPartition) -> None:
        self._renderer.render(self._raw(partition))

    def _make_room(self) -> None:
        rest = memoryview(self._finish(self._renderer.take()))
        while rest:  # an unbuffered stream may take only a part
            size = self._out.write(rest)
            self.pipe.written += size
            rest = rest[size:]
        self._out.flush()

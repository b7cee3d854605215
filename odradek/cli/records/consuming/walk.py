"""Goes through the records of fetched batches, and deals with those that cannot be decoded or judged."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator

from odradek.cli.records.lines import Walker
from odradek.cli.records.undecodable import Undecodable
from odradek.cli.terminal.output import warn
from odradek.client.batches import Batch, Fetched, reading
from odradek.client.errors import CommandError
from odradek.client.producer import ProduceError
from odradek.log.records.batch import LOG_APPEND_TIME, RecordBatch
from odradek.log.records.core import Reader
from odradek.log.records.record import encode_record, iter_records, reader_of
from odradek.log.topic_partition import TopicPartition

_FAR = 2**62
"""Beyond every offset delta and every count."""


class RecordWalk(ABC):
    """Hands records to a `walker`, up to a maximum. `on_error` is a value of `--on-decode-error`."""

    VERB: str
    """What is done with a record, such as "printed"."""

    def __init__(self, walker: Walker, maximum: int | None, on_error: str | None) -> None:
        self.walker = walker
        self._maximum = maximum
        self._on_error = on_error
        self.end = 0
        """The offset before which the last `walk` has dealt with all records, even if it has raised."""
        self.failure: CommandError | None = None
        """Why the record at `end` could not be read, decoded or judged."""

    @property
    def count(self) -> int:
        return self.walker.count

    def room(self) -> int | None:
        """How many more records are taken; None without a maximum."""
        return None if self._maximum is None else self._maximum - self.count

    def wants_more(self) -> bool:
        return self.failure is None and self.count != self._maximum

    def walk(self, fetched: Fetched) -> None:
        """Go through the records until the maximum or a `failure`. Raises only what their destination raises."""
        self.end = fetched.first
        try:
            for batch in fetched.batches:
                self._begin(batch)
                with reading(fetched.partition, batch.base_offset):
                    for base in self._runs(batch):
                        try:
                            self._walk_run(fetched, base)
                        finally:
                            self.end = base + self.walker.done if self.walker.done else self.end
                        if self.count == self._maximum:
                            return
        except ProduceError:
            raise
        except CommandError as error:
            self.failure = error
        else:
            self.end = fetched.end

    @abstractmethod
    def _add_raw(self, partition: TopicPartition) -> None:
        """Take the current record as it is stored."""

    @abstractmethod
    def _begin(self, batch: Batch) -> None:
        """Prepare for the records of a batch."""

    def _make_room(self) -> None:  # noqa: B027 (most walkers are never full)
        """Empty the walker, which `is_full`."""

    def _runs(self, batch: Batch) -> Iterator[int]:
        """Turn the walker to a batch, or to each message of the old formats, and yield the base offset."""
        batch.ensure_valid()
        if not isinstance(batch, RecordBatch):
            for each in iter_records(batch):
                reader = Reader(encode_record(0, 0, each.key, each.value))
                reader.begin(0, reader.end, 1)
                self.walker.begin(reader, each.offset, each.timestamp, False)
                yield each.offset
        else:
            has_deltas = batch.timestamp_type != LOG_APPEND_TIME
            timestamp = batch.base_timestamp if has_deltas else batch.max_timestamp
            self.walker.begin(reader_of(batch), batch.base_offset, timestamp, has_deltas)
            yield batch.base_offset

    def _walk_run(self, fetched: Fetched, base: int) -> None:
        walker, has_ended = self.walker, False
        first, end = (max(-_FAR, min(each - base, _FAR)) for each in (fetched.first, fetched.end))
        maximum = _FAR if self._maximum is None else min(self._maximum, _FAR)
        while not has_ended and walker.count != maximum:
            try:
                has_ended = walker.walk(first, end, maximum)
            except ProduceError:
                raise
            except CommandError as error:
                self._pass(fetched.partition, error)
            if walker.is_full():
                self._make_room()

    def _pass(self, partition: TopicPartition, error: CommandError) -> None:
        """Go on after the current record, which has caused this error, or raise CommandError."""
        place = f"{partition}, offset {self.walker.offset()}"
        if not (self._on_error in ("skip", "raw") and isinstance(error, Undecodable)):
            raise CommandError(f"{place}: {error}", error.exit_code) from None
        warn(f"{place} is {'skipped' if self._on_error == 'skip' else f'{self.VERB} raw'}: {error.reason}")
        if self._on_error == "skip":
            self.walker.skip()
        else:
            self._add_raw(partition)

"""One read of a topic: its checked arguments, its connections, and the way its values are decoded."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator, Mapping
from datetime import date, timedelta
from numbers import Integral
from typing import Any

import pyarrow as pa

from odradek.cli.records.consuming.ranges import Range
from odradek.cli.records.range_options import NO_MILLISECONDS, chosen_range
from odradek.client.errors import CommandError
from odradek.cluster import Cluster
from odradek.errors import RecordValueError
from odradek.frames.reading.json_values import JsonValues
from odradek.frames.reading.rows import MisfitError, Rows
from odradek.frames.reading.values import PLAIN, PlainValues, RegistryValues, Values
from odradek.frames.record_columns import ERROR, PREFIX
from odradek.log.topic_partition import TopicPartition
from odradek.reporting.plurals import counted
from odradek.schemas.registry.lookups import subject_schema
from odradek.timer.clock import SystemClock
from odradek.topic_io.access import Access, Config, warn
from odradek.topic_io.fetching import Fetching
from odradek.topic_io.progress import Progress

_CURES = {
    JsonValues: 'give the field a type in types=, where "json" takes any value; read other formats with registry=, '
    'values="text" or values="bytes"',
    RegistryValues: 'choose the fields of one schema with version=, or pass values="json" or values="bytes"',
    PlainValues: 'pass values="bytes"',
}

Time = str | int | date | timedelta | None


class Read:
    """Takes the arguments of `read_topic`. Use it within `reported`, and `close` it."""

    def __init__(
        self,
        topic: str,
        cluster: str | Cluster | None,
        *,
        since: Time = None,
        until: Time = None,
        last: int | None = None,
        partitions: int | Iterable[int] | None = None,
        latest: bool = False,
        values: str | None = None,
        types: Mapping[str, Any] | pa.Schema | None = None,
        on_error: str = "fail",
        subject: str | None = None,
        version: int | None = None,
        message: str | None = None,
        config: Config = None,
        profile: str | None = None,
        registry: str | None = None,
        progress: bool | None = None,
    ) -> None:
        if not isinstance(topic, str):
            raise TypeError(f"topic must be the name of one topic, not a {type(topic).__name__}")
        if values not in (None, "json", *PLAIN):
            raise ValueError(f"values is {values!r}; expected 'json', 'text' or 'bytes'")
        if on_error not in ("fail", "null"):
            raise ValueError(f"on_error is {on_error!r}; expected 'fail' or 'null'")
        self._is_schema_chosen = (subject, version, message) != (None, None, None)
        if (types is not None and values in PLAIN) or (self._is_schema_chosen and (values or types is not None)):
            raise ValueError("types is only for JSON, and subject, version and message are only for a registry")
        self.wanted, self.is_latest = _range(since, until, last), latest
        self._topic, self._format, self._has_errors = topic, values, on_error == "null"
        self._numbers: Any = [partitions] if isinstance(partitions, Integral) else partitions
        self._subject, self._version, self._message = subject or f"{topic}-value", version, message
        self._has_types = types is not None
        self._values: Values = PLAIN[values] if values in PLAIN else JsonValues(_types(types or {}))
        self._access, self._stack = Access(cluster, config, profile, registry), contextlib.ExitStack()
        with self._access.reported():
            self.client = self._stack.enter_context(self._access.client())
        self._progress = Progress(f"Reading {topic}", self.client.clock, progress)

    def close(self) -> None:
        self._stack.close()

    @contextlib.contextmanager
    def reported(self) -> Iterator[None]:
        """Turn failures into the public exceptions."""
        misfit = None
        with self._access.reported():
            try:
                yield
            except MisfitError as error:
                misfit = error
        if misfit is not None:
            text = f'{misfit}; {_CURES[type(self._values)]}, or ask for nulls with on_error="null"'
            raise RecordValueError(text, misfit.partition.partition, misfit.offset)

    def fetching(self, wanted: Range) -> Fetching:
        """Find the partitions and their present ends."""
        existing = self.client.topic(self._topic).partitions
        numbers = sorted(existing if self._numbers is None else set(self._numbers))
        if missing := [each for each in numbers if each not in existing]:
            count = counted(len(existing), "partition")
            raise CommandError(f"topic {self._topic} has no partition {missing[0]!r}; it has {count}")
        partitions = [TopicPartition(self._topic, int(each)) for each in numbers]
        return self._stack.enter_context(
            contextlib.closing(Fetching(self.client, partitions, wanted, self._progress, self._warn))
        )

    def rows(
        self, records: Iterable[pa.RecordBatch], sample_bytes: float
    ) -> tuple[pa.Schema, Iterator[pa.RecordBatch]]:
        """Decode raw records as `Rows.read` does, and warn at the end if values have become null."""
        if self._format is None:
            self._consult_registry()
        rows = Rows(self._values, has_errors=self._has_errors)
        schema, batches = rows.read(records, sample_bytes)

        def counting() -> Iterator[pa.RecordBatch]:
            yield from batches
            if rows.misfits:
                count = counted(rows.misfits, "value")
                cure = f"to keep such values, {_CURES[type(self._values)]}"
                self._warn(f"{count} of {self._topic} did not fit and became null; the column {ERROR} says why; {cure}")

        return schema, counting()

    def _consult_registry(self) -> None:
        registry = self._access.registry()
        if not self._is_schema_chosen:
            reader = None if registry is None else subject_schema(registry, self._topic)
        elif registry is None:
            raise CommandError("subject, version and message need a schema registry; pass registry=")
        else:
            reader = registry.by_subject(self._subject, "latest" if self._version is None else str(self._version))
        if registry is not None and reader is not None:
            if self._has_types:
                raise ValueError(f'the subject {self._subject} gives the types; omit types, or pass values="json"')
            on_left_out = None if self._version is None else self._warn
            self._values = RegistryValues(registry, reader, self._message, on_left_out)

    def _warn(self, text: str) -> None:
        self._progress.close()
        warn(text)


def _range(since: Time, until: Time, last: int | None) -> Range:
    if last is not None and (not isinstance(last, Integral) or last < 1 or since is not None):
        raise ValueError("last must be a number of records from 1 on, and cannot be combined with since")
    options = {"since": _time_text(since), "until": _time_text(until), "last": last, "from_beginning": True}
    try:
        return chosen_range(
            options | {"offset": None, "read_committed": True},
            SystemClock().wall_ms(),
            exits_at_end=True,
            warn=lambda text: warn(text.removeprefix("--")),
        )
    except CommandError as error:
        raise ValueError(str(error).replace("--", "")) from None


def _time_text(time: Time) -> str | None:
    if isinstance(time, timedelta):
        return f"{time // timedelta(milliseconds=1)}ms"
    if isinstance(time, str) and NO_MILLISECONDS.fullmatch(time):
        raise ValueError(f"the time {time!r} is unclear; write a date as 2026-01-31, or milliseconds as an int")
    return None if time is None else str(time)


def _types(types: Mapping[str, Any] | pa.Schema) -> dict[str, Any]:
    """Return the given types by field. The schema of an earlier table also has the columns of the record."""
    if isinstance(types, pa.Schema):
        return {each.name: each.type for each in types if not each.name.startswith(PREFIX)}
    if wrong := [name for name, each in types.items() if not isinstance(each, pa.DataType) and each != "json"]:
        raise TypeError(f'the type of {wrong[0]} must be one of pyarrow, such as pa.int64(), or "json"')
    return dict(types)

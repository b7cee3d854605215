"""One page of records: from where, at most so many, and only those that fit."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, NamedTuple

from odradek.broker.console.access import Problem
from odradek.broker.console.api.topics import visible_topic
from odradek.broker.console.question import Question, refused
from odradek.broker.console.reading import offsets
from odradek.broker.console.records.avro import AvroError, AvroSchema
from odradek.broker.console.records.batch_records import Entry, Unreadable
from odradek.broker.console.records.budget import Budget, give_way
from odradek.broker.console.records.registry_values import REGISTRY, RegistryDecoder, RegistryLookups
from odradek.broker.console.records.responses import responses
from odradek.broker.console.records.scan import Cursor, Scan
from odradek.broker.console.records.values import AUTO, AVRO, FORMATS, Decoder
from odradek.broker.console.schemas.config import URL
from odradek.client.filters.json_filter import JsonFilter, NotJson
from odradek.client.filters.record_filter import NotSearchable, RecordFilter
from odradek.client.offsets import EARLIEST, LATEST
from odradek.log.records.record import Record
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.uuids import ZERO_UUID

if TYPE_CHECKING:
    from odradek.broker.console.api.schemas import Schemas
    from odradek.broker.console.schemas.worker import SchemaWorker
    from odradek.network.client.cluster_client import ClusterClient
    from odradek.network.client.cluster_metadata import ClusterMetadata, TopicMetadata
    from odradek.timer.clock import Clock

FIRST, END, OFFSET, TIME, CURSORS = "first", "end", "offset", "time", "cursors"
MAX_RECORDS = 200
MAX_PARTITIONS = 10_000
"""Of one topic at a time; the others have to be named. Their cursors must fit into a request's body."""
MAX_SCHEMA = 128 * 1024
SHOWN_BYTES = 8 * 1024
"""Of a key, a value or a header in a list of records."""
WHOLE_BYTES = 1024 * 1024
"""Of the same in a record that is asked for alone."""
MAX_HEADERS = 100
SCAN_MS = 800
"""For one page: who seeks a rare record asks again from where the search has come to."""
DECODE_MS = 5_000
"""For showing the records of one page, each of which may reach a decoder's limits."""
ANSWER_BYTES = 2 * 1024 * 1024
_OLDER, _NEWER = "older", "newer"
_TEXT_FILTERS = ("key", "text", "header")
_AT_THE_END = 2**63 - 1
_RAW_BYTES = 32 * 1024
"""A larger match is turned into its row at once, so that its bytes need not be kept."""
_HEADER_BYTES = 100
_NAME_CHARACTERS = 1024


@dataclass(slots=True)
class _Wish:
    """What to show of which records."""

    limit: int
    key: Decoder
    value: Decoder
    filter: RecordFilter
    shown: int
    lookups: RegistryLookups | None = None


class _Found(NamedTuple):
    partition: int
    content: Entry | dict[str, Any]
    """The record, or already its row."""
    outcome: str | None


class _Range(NamedTuple):
    """The offsets of the partitions whose leaders responded, and where the page starts in all partitions."""

    firsts: dict[TopicPartition, int]
    ends: dict[TopicPartition, int]
    starts: dict[TopicPartition, int]
    is_backward: bool
    is_recreated: bool


class RecordBrowser:
    """Answers `POST records`."""

    def __init__(
        self,
        clock: Clock,
        schemas: SchemaWorker | None = None,
        budget: Budget | None = None,
        registry: Schemas | None = None,
    ) -> None:
        self._clock = clock
        self._schemas = schemas
        self._registry = registry
        self._budget = budget or Budget()

    def browse(self, client: ClusterClient, question: Question) -> Any:
        """The matches between `begins` and `cursors`, oldest first, and how many records were looked at.

        The next newer page starts at `cursors`; the next older one starts at `begins`, with the direction `older`.
        """
        partition = question.number("partition", -1, low=-1, high=2**31 - 1)
        isolation = question.number("committed", 0, high=1)
        lookups = None
        if self._schemas is not None and (registry := self._registry) is not None:
            owners, name = partial(registry.owners, client), question.text("topic")
            lookups = RegistryLookups(self._schemas, owners, name, is_restricted=registry.has_authorizer)
        wish = _wish(question, question.number("limit", 50, low=1, high=MAX_RECORDS), lookups)
        seen, topic = visible_topic(client, question.text("topic"))
        numbers = sorted(number for number in topic.partitions if partition in (-1, number))
        if not numbers:
            raise Problem(HTTPStatus.NOT_FOUND, "partition", f"{topic.name} has no partition {partition}.")
        names = [TopicPartition(topic.name, number) for number in numbers[:MAX_PARTITIONS]]
        firsts, ends, starts, is_backward, is_recreated = _range(client, question, seen, topic, names, isolation)
        cursors = [Cursor(tp, starts[tp], firsts[tp] if is_backward else ends[tp]) for tp in ends]
        scan = Scan(
            cursors,
            lambda positions, size: responses(client, positions, isolation, size),
            lambda number, entry, outcome: _select(_Found(number, entry, outcome), entry, wish),
            self._clock,
            limit=wish.limit,
            is_backward=is_backward,
        )
        with self._budget.page():
            rows = self._rows(scan.run(SCAN_MS), wish)
            scan.shorten(len(rows))
        stops = starts | {each.partition: each.position for each in cursors}
        silent = "its leader does not respond, or you are not authorized to read it"
        problems = {tp: silent for tp in names if tp not in ends}
        return {
            "records": in_order(rows),
            "begins": _by_number(stops if is_backward else starts),
            "cursors": _by_number(starts if is_backward else stops),
            "firsts": _by_number(firsts),
            "ends": _by_number(ends),
            "topic_id": topic.topic_id.hex(),
            "recreated": is_recreated,
            "scanned": sum(each.scanned for each in cursors),
            "unsearched": sum(each.unsearched for each in cursors),
            "more": any(each.has_more for each in cursors),
            "full": scan.is_full,
            "left_out": max(0, len(numbers) - MAX_PARTITIONS),
            "problems": _by_number(problems | {each.partition: each.problem for each in cursors if each.problem}),
            "schema_problem": None if wish.lookups is None else wish.lookups.failure,
        }

    def _rows(self, matches: list[_Found], wish: _Wish) -> list[dict[str, Any]]:
        """The rows of as many of the first matches as size and time allow."""
        if wish.lookups is not None:
            wish.lookups.prepare(_framed(matches, wish))
        rows, size, stop_ms = [], 0, self._clock.monotonic_ms() + DECODE_MS
        for match in matches:
            rows.append(_row(match, wish))
            size += _size(rows[-1])
            if size >= ANSWER_BYTES or self._clock.monotonic_ms() > stop_ms:
                break
        return rows


def _by_number(values: Mapping[TopicPartition, object]) -> dict[str, object]:
    return {str(tp.partition): value for tp, value in values.items()}


def _range(
    client: ClusterClient,
    question: Question,
    seen: ClusterMetadata,
    topic: TopicMetadata,
    names: list[TopicPartition],
    isolation: int,
) -> _Range:
    firsts = offsets(client, seen, names, EARLIEST, isolation)
    ends = offsets(client, seen, firsts, LATEST, isolation)
    start = question.one_of("start", (FIRST, END, OFFSET, TIME, CURSORS), END)
    is_backward, is_recreated = start == END, False
    if start == CURSORS:
        is_backward = question.one_of("direction", (_OLDER, _NEWER), _NEWER) == _OLDER
        cursors, known_id = question.map("cursors", MAX_PARTITIONS), question.text("topic_id", "")
        # A caller that names the topic's id sends all of its cursors, so a partition without one is new.
        wanted = {tp: _cursor(cursors, tp.partition, 0 if known_id else _AT_THE_END) for tp in names}
        is_recreated = known_id not in ("", topic.topic_id.hex())
        if known_id and topic.topic_id == ZERO_UUID:  # a cluster without topic ids
            is_recreated = any(end < wanted[tp] < _AT_THE_END for tp, end in ends.items())
        if is_recreated:
            wanted = dict.fromkeys(names, _AT_THE_END if is_backward else 0)
    elif start == TIME:
        found = offsets(client, seen, ends, question.number("value"))
        ends = {tp: end for tp, end in ends.items() if tp in found}
        wanted = {tp: _AT_THE_END if found.get(tp) == -1 else found.get(tp, 0) for tp in names}
    else:
        wanted = dict.fromkeys(names, question.number("value") if start == OFFSET else _AT_THE_END * is_backward)
    # The last stable offset can be below the start of the log.
    ends = {tp: max(end, firsts[tp]) for tp, end in ends.items()}
    starts = wanted | {tp: min(max(wanted[tp], firsts[tp]), end) for tp, end in ends.items()}
    return _Range({tp: firsts[tp] for tp in ends}, ends, starts, is_backward, is_recreated)


def _select(found: _Found, entry: Entry, wish: _Wish) -> tuple[_Found, int] | None:
    """A match as it is kept, and its memory. Raises `NotSearchable`."""
    if isinstance(entry, Unreadable):
        if entry.start is None:
            if wish.filter:
                raise NotSearchable
            return found, 0
        if not wish.filter.matches_headers(entry.start.headers):
            raise NotSearchable  # one of the other headers may match
        entry = entry.start
    if not _matches(entry, wish):
        return None
    size = len(entry.key or b"") + len(entry.value or b"")
    size += sum(_HEADER_BYTES + len(name) + len(data or b"") for name, data in entry.headers)
    if size <= _RAW_BYTES:
        return found, size
    row = _row(found, wish)
    return found._replace(content=row), _size(row)


def _matches(record: Record, wish: _Wish) -> bool:
    try:
        return wish.filter.matches(record, wish.key, wish.value)
    except NotJson:
        return False
    except ValueError as error:
        raise refused(str(error)) from None


def _row(found: _Found, wish: _Wish) -> dict[str, Any]:
    partition, content, outcome = found
    if isinstance(content, dict):
        return content
    give_way()
    if isinstance(content, Unreadable) and content.start is not None:
        row = _row(found._replace(content=content.start), wish)
        return {**row, "more_headers": content.header_count - len(row["headers"])}
    if isinstance(content, Unreadable):
        row = shown(Record(content.offset, content.timestamp), partition, wish.key, wish.value, wish.shown)
        return {**row, "transaction": outcome, "unreadable": content.reason}
    return {**shown(content, partition, wish.key, wish.value, wish.shown), "transaction": outcome}


def _framed(matches: Iterable[_Found], wish: _Wish) -> Iterator[bytes]:
    """The keys and values that need the registry."""
    for _, record, _ in matches:
        if isinstance(record, Record):
            for data, chosen in ((record.key, wish.key), (record.value, wish.value)):
                decoder = chosen.with_headers(record.headers)
                if data is not None and decoder.needs_schema(data):
                    yield decoder.framed(data)


def _wish(question: Question, limit: int, lookups: RegistryLookups | None) -> _Wish:
    schema = None
    forms = [question.one_of(f"{part}_format", (*FORMATS, REGISTRY), "auto") for part in ("key", "value")]
    if AVRO in forms:
        try:
            schema = AvroSchema(question.text("schema", "", MAX_SCHEMA))
        except AvroError as error:
            raise refused(str(error)) from None
    if REGISTRY in forms and lookups is None:
        raise refused(f"This broker has no schema registry: set {URL}.")
    key, value = (
        RegistryDecoder(lookups, is_explicit=form == REGISTRY, part=part)
        if lookups is not None and form in (AUTO, REGISTRY)
        else Decoder(form, schema)
        for part, form in zip(("key", "value"), forms, strict=True)
    )
    in_key, in_value, in_headers = ((text,) if (text := question.text(name, "")) else () for name in _TEXT_FILTERS)
    condition = question.text("field", "").strip()
    try:
        fields = (JsonFilter(condition),) if condition else ()
        wanted = RecordFilter(in_key, in_value, in_headers, fields, Decoder(AUTO).contains)
    except ValueError as error:
        raise refused(str(error)) from None
    return _Wish(limit, key, value, wanted, WHOLE_BYTES if limit == 1 else SHOWN_BYTES, lookups)


def _cursor(cursors: dict[str, Any], partition: int, default: int) -> int:
    found = cursors.get(str(partition), default)
    if isinstance(found, bool) or not isinstance(found, int):
        raise refused(
            f"cursors must be numbers: the request's cursor for partition {partition} is not an integer offset"
        )
    return found


def shown(record: Record, partition: int, key: Decoder, value: Decoder, limit: int) -> dict[str, Any]:
    """A record as the page gets it."""
    plain, headers = Decoder("auto"), record.headers[:MAX_HEADERS]
    each = min(limit, WHOLE_BYTES // max(1, len(headers)))
    return {
        "partition": partition,
        "offset": record.offset,
        "time": record.timestamp,
        "key": _part(record.key, key.with_headers(record.headers), limit),
        "value": _part(record.value, value.with_headers(record.headers), limit),
        "headers": [[_cut(name), _part(data, plain, each)] for name, data in headers],
        "more_headers": max(0, len(record.headers) - MAX_HEADERS),
    }


def _cut(name: str) -> str:
    return name if len(name) <= _NAME_CHARACTERS else f"{name[:_NAME_CHARACTERS]}…"


def _part(data: bytes | None, decoder: Decoder, limit: int) -> dict[str, Any] | None:
    """Return a key or value as the page gets it, or None for null."""
    return None if data is None else decoder.part(data, limit)


def in_order(rows: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Sort rows by time, but keep each partition's in the order of its offsets.

    The two can differ: a producer without idempotence that tries a batch again writes it behind a later one, and a
    clock may be set back. Such a record stands where the latest of those before it in its partition stands.
    """
    latest: dict[int, int] = {}
    keyed = []
    for row in sorted(rows, key=lambda row: (row["partition"], row["offset"])):
        time = latest[row["partition"]] = max(row["time"], latest.get(row["partition"], row["time"]))
        keyed.append(((time, row["partition"], row["offset"]), row))
    return [row for _, row in sorted(keyed, key=lambda pair: pair[0])]


def _size(row: dict[str, Any]) -> int:
    return len(json.dumps(row))

"""Counts and checksums of rows. They depend neither on the rows' order nor on how Spark cuts them into tasks."""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from odradek.frames.records.encoder import Headers, RowError, Slices

Hashes = npt.NDArray[np.uint64]

_MIX = np.uint64(0x9E3779B97F4A7C15)
_SHIFT = np.uint64(29)
_MASK = 2**63 - 1


@dataclass(frozen=True, slots=True)
class Tally:
    """The count and checksums of some rows.

    Markers store these numbers, so the way to compute them is a format.
    """

    records: int = 0
    checksum: int = 0
    """Of topics, keys and values."""
    details: int | None = 0
    """Of headers and partitions as well. None if the marker is of a release that left them out."""

    def matches(self, other: Tally, *, content: bool = True) -> bool:
        """Whether two tallies are of the same rows. Without `content`, equal counts suffice."""
        has_details = self.details == other.details or None in (self.details, other.details)
        return self.records == other.records and (not content or (self.checksum == other.checksum and has_details))


def total(tallies: Iterable[Tally]) -> Tally:
    """The tally of all these rows together."""
    parts = list(tallies)
    details = [each.details for each in parts if each.details is not None]
    return Tally(
        sum(each.records for each in parts),
        sum(each.checksum for each in parts) & _MASK,
        sum(details) & _MASK if len(details) == len(parts) else None,
    )


def columns_of(table: pa.RecordBatch) -> dict[str, Any]:
    """Return a table's columns by their lower-cased names."""
    return {name.lower(): table.column(index) for index, name in enumerate(table.schema.names)}


def rows_by_topic(table: pa.RecordBatch, option: str | None) -> dict[str, npt.NDArray[np.int64]]:
    """The numbers of each topic's rows, given the option `topic`. Raises RowError."""
    if option is not None:
        return {option: np.arange(table.num_rows)}
    column = columns_of(table)["topic"]
    if column.null_count:
        raise RowError("null topic present in the data: give every row a topic, or use the option topic")
    encoded = column.dictionary_encode()
    codes = encoded.indices.to_numpy(zero_copy_only=False)
    return {topic: np.flatnonzero(codes == code) for code, topic in enumerate(encoded.dictionary.to_pylist())}


class Tallies:
    """The tally of a task's rows for each topic. Timestamps are left out, since they are often the current time."""

    def __init__(self, option: str | None) -> None:
        self._option = option
        self.by_topic: dict[str, Tally] = {}

    def add(self, table: pa.RecordBatch, topics: Mapping[str, npt.NDArray[np.int64]]) -> None:
        """Add a table's rows to the tallies. `topics` is the table's `rows_by_topic`. Raises RowError."""
        columns, count = columns_of(table), table.num_rows
        plain = np.full(count, zlib.crc32((self._option or "").encode()), np.uint64)
        for name in ("key", "value", *(("topic",) if self._option is None else ())):
            plain = _mixed(plain, _hashes(Slices.of(columns[name]) if name in columns else Slices.nulls(count)))
        partitions = columns.get("partition", pa.nulls(count)).cast(pa.int64()).fill_null(-1).to_numpy()
        headers = _header_hashes(Headers.of(columns.get("headers"), count))
        detailed = _mixed(_mixed(plain, headers), partitions.astype(np.uint64))
        for topic, rows in topics.items():
            sums = (int((each[rows] * _MIX).sum(dtype=np.uint64)) for each in (plain, detailed))
            self.by_topic[topic] = total([self.by_topic.get(topic, Tally()), Tally(len(rows), *sums)])


def _mixed(hashes: Hashes, more: Hashes) -> Hashes:
    found: Hashes = (hashes * _MIX) ^ more
    found ^= found >> _SHIFT
    return found


def _hashes(slices: Slices) -> Hashes:
    return slices.hashes().astype(np.uint64)


def _header_hashes(headers: Headers) -> Hashes:
    """For each row, the sum of its headers' hashes, each multiplied by its position in the row."""
    pairs = _mixed(_hashes(headers.keys), _hashes(headers.values))
    starts, ends = headers.edges.T

    def by_row(terms: Hashes) -> Hashes:
        sums = np.insert(np.cumsum(terms, dtype=np.uint64), 0, 0)
        found: Hashes = sums[ends] - sums[starts]
        return found

    weighted = by_row(np.multiply(pairs, np.arange(1, len(pairs) + 1, dtype=np.uint64)))
    weighted -= by_row(pairs) * starts.astype(np.uint64)
    return weighted

"""Decides whether a record matches a set of filters."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from odradek.client.filters.json_filter import JsonFilter
from odradek.log.records.record import Header, Record


class NotSearchable(Exception):
    """It is unknown whether a record matches, for example because it is too large."""


class Searchable(Protocol):
    """Reads the keys or the values of records for a filter."""

    def with_headers(self, headers: Sequence[Header]) -> Searchable:
        """The reader for a record with these headers, which may name its schema."""

    def contains(self, data: bytes, text: str) -> bool:
        """Whether a search for the text finds the data."""

    def json_text(self, data: bytes) -> str | None:
        """The text in which a filter looks for a JSON field; None if it is too large."""


@dataclass(frozen=True, slots=True)
class RecordFilter:
    """Texts that a record's key, value and headers must contain, and conditions that its JSON value must meet."""

    in_key: tuple[str, ...] = ()
    in_value: tuple[str, ...] = ()
    in_headers: tuple[str, ...] = ()
    """Each is in a name or a value of a header. `name=text` or `name = text` asks for a header of that name."""
    fields: tuple[JsonFilter, ...] = ()
    header_contains: Callable[[bytes, str], bool] = lambda data, text: text in data.decode("utf-8", "replace")
    """Whether a search for the text finds a header's value."""

    def __bool__(self) -> bool:
        return bool(self.in_key or self.in_value or self.in_headers or self.fields)

    def matches(self, record: Record, keys: Searchable, values: Searchable) -> bool:
        """Whether the record passes all filters. Its value is read last, and only if the rest matches.

        Raises `NotSearchable`, and what `JsonFilter.matches` and the two readers raise.
        """
        if not (self.matches_headers(record.headers) and _has_all(record.key, self.in_key, keys, record.headers)):
            return False
        if not _has_all(record.value, self.in_value, values, record.headers):
            return False
        if not self.fields or record.value is None:
            return not self.fields
        if (text := values.with_headers(record.headers).json_text(record.value)) is None:
            raise NotSearchable
        return all(each.matches(text) for each in self.fields)

    def matches_headers(self, headers: Sequence[Header]) -> bool:
        """Whether these headers pass the filters for headers."""
        return all(any(self._is_in_header(wanted, *each) for each in headers) for wanted in self.in_headers)

    def _is_in_header(self, wanted: str, header: str, data: bytes | None) -> bool:
        name, equals, text = wanted.partition("=")
        if equals and header in (name, name.strip()) and self.header_contains(data or b"", text.strip()):
            return True
        return wanted in header or self.header_contains(data or b"", wanted)


def _has_all(data: bytes | None, texts: Sequence[str], reader: Searchable, headers: Sequence[Header]) -> bool:
    return all(data is not None and reader.with_headers(headers).contains(data, text) for text in texts)

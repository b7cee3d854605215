"""The filters of ``odradek consume`` and ``odradek copy``, which are those of the console."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

import click

from odradek.cli.connection.client import F
from odradek.cli.records.consuming.formats import decoded_text
from odradek.cli.records.schema_options import Decode
from odradek.cli.records.undecodable import Undecodable
from odradek.client.errors import CommandError
from odradek.client.filters.json_filter import JsonFilter, NotJson
from odradek.client.filters.record_filter import RecordFilter
from odradek.client.filters.shown_json import is_in, looks_like_json, shows
from odradek.log.records.record import Header, Record
from odradek.schemas.framing import is_framed

_OPTIONS = {
    "filter_key": ("TEXT", "Only records whose key contains this text."),
    "filter_value": ("TEXT", "Only records whose value contains this text."),
    "filter_header": ("[NAME=]TEXT", "Only records with a header that contains this text."),
    "filter": (
        "CONDITION",
        "Only records whose JSON value meets this condition, such as 'status = failed' or 'items[*].price > 9'. All "
        "filters are repeatable, and a record must match all.",
    ),
}
"""In the order of the fields of `RecordFilter`."""


def filter_options(command: F) -> F:
    """Adds the options that `chosen_filter` reads."""
    for name, (metavar, text) in _OPTIONS.items():
        command = click.option(f"--{name.replace('_', '-')}", multiple=True, metavar=metavar, help=text)(command)
    return command


def chosen_filter(options: Mapping[str, Any]) -> RecordFilter:
    """The filter of a command line, which may be empty. Raises CommandError."""
    for name in _OPTIONS:
        if not all(text.encode() for text in options[name]):
            raise CommandError(f"--{name.replace('_', '-')} cannot be empty", exit_code=2)
    in_key, in_value, in_headers, conditions = (options[name] for name in _OPTIONS)
    try:
        chosen = RecordFilter(in_key, in_value, in_headers, tuple(map(JsonFilter, conditions)))
    except ValueError as error:
        raise CommandError(f"--filter: {error}", exit_code=2) from None
    if chosen and options["group"] is not None:
        raise CommandError(
            "a filter cannot be combined with --group, which would pass the other records for good", exit_code=2
        )
    return chosen


class _PartReader(NamedTuple):
    """Reads keys or values for a filter: decoded if there is a decoder, else as they are stored."""

    decode: Decode | None
    headers: Sequence[Header] = ()

    def with_headers(self, headers: Sequence[Header]) -> _PartReader:
        return self if self.decode is None else _PartReader(self.decode, headers)

    def contains(self, data: bytes, text: str) -> bool:
        if self.decode is None:
            return is_in(data, text, may_be_json=looks_like_json(data))
        return shows(self.json_text(data), text)

    def json_text(self, data: bytes) -> str:
        return data.decode(errors="replace") if self.decode is None else decoded_text(self.decode, data, self.headers)


def judge(
    chosen: RecordFilter, decode_key: Decode | None, decode_value: Decode | None
) -> Callable[[Record], bool] | None:
    """The function that tells whether a record matches; None for an empty filter. It raises CommandError."""
    keys, values = _PartReader(decode_key), _PartReader(decode_value)

    def matches(record: Record) -> bool:
        try:
            return chosen.matches(record, keys, values)
        except NotJson:
            hint = " (it may need --schema-registry)" if is_framed(record.value or b"") else ""
            raise Undecodable(f"the value is not JSON{hint}, so --filter cannot judge it") from None
        except ValueError as error:
            raise CommandError(f"--filter: {error}", exit_code=2) from None

    return matches if chosen else None

"""Option types that several commands share."""

from __future__ import annotations

import re
from typing import Any

import click

from odradek.client.sizes import parse_size
from odradek.client.times import MAX_MS, parse_duration

MAX_TIMEOUT_MS = 2**31 - 1
"""The largest timeout that fits in a request."""


_OFFSET_WORDS = {
    "beginning": "use --from-beginning to start at the earliest record",
    "end": "omit --offset to start at new records",
    "stored": "use --group to start at the committed offsets",
}
_OFFSET_SYNONYMS = {"earliest": "beginning", "start": "beginning", "latest": "end"}


class Offset(click.IntRange):
    """A record offset. For the other values of kcat's and Kafka's `--offset`, the error names the option to use."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        word = str(value).lower()
        hint = _OFFSET_WORDS.get(_OFFSET_SYNONYMS.get(word, word))
        if re.fullmatch("-[1-9][0-9]*", word):
            hint = f"use --last {word[1:]} to start that many records before the end"
        if hint is not None:
            self.fail(f"{value!r} is not an offset; {hint}", param, ctx)
        return super().convert(value, param, ctx)


class Milliseconds(click.IntRange):
    """A number of milliseconds, or a duration such as `90s` or `1h30m`. Takes the bounds of `click.IntRange`."""

    name = "duration"
    unit = "milliseconds"
    unit_ms = 1

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        try:
            number = int(value)
        except ValueError:
            milliseconds = parse_duration(value)
            if milliseconds is None:
                self.fail(f"{value!r} is not a number of {self.unit} or a duration such as 90s or 1h30m", param, ctx)
            number = -(-milliseconds // self.unit_ms)
        if number * self.unit_ms > MAX_MS:
            self.fail(f"the duration {value!r} is too long", param, ctx)
        return super().convert(number, param, ctx)


class Seconds(Milliseconds):
    """A number of seconds, or a duration, which is rounded up to whole seconds."""

    unit = "seconds"
    unit_ms = 1000


class Days(Milliseconds):
    """A number of days, or a duration, which is rounded up to whole days."""

    unit = "days"
    unit_ms = 86_400_000


class Bytes(click.IntRange):
    """A number of bytes, or a size such as `50MB` or `64MiB`. Takes the bounds of `click.IntRange`."""

    name = "size"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        try:
            size: int | None = int(value)
        except ValueError:
            size = parse_size(value)
        if size is None:
            self.fail(f"{value!r} is not a number of bytes or a size such as 50MB or 64MiB", param, ctx)
        return super().convert(size, param, ctx)


def seconds(text: str) -> float:
    """The type of an option that takes seconds with a fraction, or a duration."""
    milliseconds = parse_duration(text)
    return float(text) if milliseconds is None else milliseconds / 1000

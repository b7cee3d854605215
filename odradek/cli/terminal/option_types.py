"""Option types that several commands share."""

from __future__ import annotations

import re
from typing import Any

import click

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
            milliseconds = parse_duration(value.strip())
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

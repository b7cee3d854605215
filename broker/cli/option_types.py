"""Option types that several commands share."""

from __future__ import annotations

from typing import Any

import click

from odradek.broker.admin.times import MAX_MS, parse_duration

MAX_TIMEOUT_MS = 2**31 - 1
"""The largest timeout that fits in a request."""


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
            self.fail(f"{value!r} is too long a time", param, ctx)
        return super().convert(number, param, ctx)


class Seconds(Milliseconds):
    """A number of seconds, or a duration, which is rounded up to whole seconds."""

    unit = "seconds"
    unit_ms = 1000

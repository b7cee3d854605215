"""The jobs' options that take a duration."""

from __future__ import annotations

from functools import partial

import click

from odradek.client.times import parse_duration


def interval(text: str) -> str:
    """Return a duration such as `30s` as Spark writes intervals. Raises ValueError."""
    milliseconds = parse_duration(text.lower().strip().removeprefix("interval "))
    if milliseconds is None:
        raise ValueError(f"{text!r} is not a duration such as 30s or '1 minute'")
    return f"{milliseconds} milliseconds"


def calendar_interval(text: str) -> str:
    """Like `interval`, where Spark also takes months and years."""
    return text if "month" in text.lower() or "year" in text.lower() else interval(text)


duration_option = partial(click.option, type=interval, metavar="DURATION", show_default=True)
every_option = duration_option("--every", help="Keep running, and catch up at this interval, such as '1 minute'.")

"""Durations and points in time as people type them."""

from __future__ import annotations

import contextlib
import re
from datetime import UTC, datetime

from odradek.client.errors import CommandError

MAX_MS = 2**63 - 1

_UNIT_MS = {"w": 604_800_000, "d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1000, "ms": 1}
_WORDS = {
    "week": "w",
    "day": "d",
    "hour": "h",
    "minute": "m",
    "min": "m",
    "second": "s",
    "sec": "s",
    "millisecond": "ms",
}
_MS_OF: dict[str, float] = {
    **_UNIT_MS,
    **{word + plural: _UNIT_MS[unit] for word, unit in _WORDS.items() for plural in ("", "s")},
    **dict.fromkeys(("us", "microsecond", "microseconds"), 0.001),
}
_PART = re.compile(r"([0-9]{1,18}(?:\.[0-9]{1,9})?) *([a-z]+) *")
_ISO_DURATION = re.compile(r"P([0-9]+D)?(?:T(?=[0-9])([0-9]+H)?([0-9]+M)?([0-9.]+S)?)?", re.IGNORECASE)
_DATETIME = re.compile(
    r"""(?P<date>\d{4}-?(?:\d\d-?\d\d|W\d\d(?:-?\d)?))
    (?![+-]\d\d(?::?\d\d)?$)
    (?:\D(?P<time>\d\d(?::?\d\d(?::?\d\d(?:[.,]\d+)?)?)?))?
    \ ?(?P<zone>Z|UTC|GMT|(?:UTC|GMT)?(?P<offset>[+-]\d\d(?::?\d\d){0,2}))?""",
    re.VERBOSE | re.ASCII,
)
"""`fromisoformat` alone reads `01.30` as a fraction of a second, and the zone of `2026-01-31+01:00` as its time."""
_YEAR_2000_MS = 946_684_800_000
_MS_DIGITS = 13
"""A longer number counts a smaller unit, or is a date such as `20260131120000`."""


def parse_duration(text: str) -> int | None:
    """Milliseconds of `90s`, `1h30m`, `2 minutes` or ISO 8601's `PT1H30M`. None for other text."""
    text = text.strip()
    if iso := _ISO_DURATION.fullmatch(text):
        text = "".join(iso.groups("")).lower()
    parts = _PART.findall(text)
    if not parts or _PART.sub("", text) or any(unit not in _MS_OF for _, unit in parts):
        return None
    milliseconds = round(sum(float(number) * _MS_OF[unit] for number, unit in parts))
    return milliseconds if milliseconds <= MAX_MS else None


def duration_text(milliseconds: int) -> str | None:
    """A duration in the largest unit from seconds to days that divides it, such as `30d`. None if there is none."""
    texts = (f"{milliseconds // _UNIT_MS[unit]}{unit}" for unit in "dhms")
    return next((each for each in texts if milliseconds > 0 and parse_duration(each) == milliseconds), None)


def rounded_duration_text(milliseconds: int) -> str:
    """A duration in its two largest units from seconds to days, such as `3h20m`."""
    for large, small in ("dh", "hm", "ms"):
        if milliseconds >= _UNIT_MS[large]:
            count, rest = divmod(milliseconds, _UNIT_MS[large])
            return f"{count}{large}{rest // _UNIT_MS[small]}{small}"
    return f"{milliseconds // 1000}s"


def parse_datetime(text: str) -> int | None:
    """Milliseconds since 1970 of an ISO 8601 time, which may end with `UTC`, and is UTC without a zone. Else None."""
    with contextlib.suppress(ValueError, OverflowError):
        if found := _DATETIME.fullmatch(text.strip()):
            moment = datetime.fromisoformat(f"{found['date']}T{found['time'] or '00'}{found['offset'] or 'Z'}")
            return round(moment.timestamp() * 1000)
    return None


def time_text(time_ms: int) -> str:
    """Return a time as ISO 8601, in whole seconds."""
    return datetime.fromtimestamp(time_ms // 1000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def duration_ms(text: str, option: str) -> int:
    """Parse the duration that an option gives, and return it in milliseconds. Raises CommandError."""
    milliseconds = parse_duration(text)
    if milliseconds is None:
        raise CommandError(f"{option} {text!r} is not a duration such as 90s, 1h30m or P1DT2H30M", exit_code=2)
    return milliseconds


def timestamp_ms(text: str, option: str, now_ms: int | None = None) -> int:
    """Milliseconds since 1970, or an ISO 8601 time; given `now_ms`, also a duration before it. Raises CommandError."""
    if now_ms is not None and (ago := parse_duration(text)) is not None:
        return max(0, now_ms - ago)
    milliseconds = int(text) if re.fullmatch("[0-9]{1,19}", text) else parse_datetime(text)
    if milliseconds is None or not 0 <= milliseconds <= MAX_MS:
        duration = "" if now_ms is None else "a duration such as 10m, "
        forms = f"{duration}milliseconds since 1970 or a time such as 2026-01-31T12:00:00Z"
        raise CommandError(f"{option} {text!r} is not {forms}", exit_code=2)
    return milliseconds


def cutoff_ms(text: str, option: str, now_ms: int) -> int:
    """`timestamp_ms` where a misread time loses records: a date needs a zone, and the year must be 2000 or later."""
    milliseconds = timestamp_ms(text, option, now_ms)
    if milliseconds < _YEAR_2000_MS or (text.isdigit() and len(text) > _MS_DIGITS):
        when = "before the year 2000" if milliseconds < _YEAR_2000_MS else "centuries ahead"
        forms = "a number counts milliseconds since 1970, and a date is written as 2026-01-31T12:00Z"
        raise CommandError(f"{option} {text!r} is {when}; {forms}", exit_code=2)
    if (found := _DATETIME.fullmatch(text.strip())) and not found["zone"] and not text.isdigit():
        example = f"{found['date']}T{found['time'] or '00:00'}"
        cure = f"write {example}Z for UTC, or add the offset of your local time, as in {example}+01:00"
        raise CommandError(f"{option} {text!r} has no time zone; {cure}", exit_code=2)
    return milliseconds

"""Durations and points in time as people type them."""

from __future__ import annotations

import contextlib
import re
from datetime import UTC, datetime

from odradek.client.errors import CommandError

MAX_MS = 2**63 - 1

_UNIT_MS = {"w": 604_800_000, "d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1000, "ms": 1}
_PART = re.compile(r"([0-9]{1,18}(?:\.[0-9]{1,9})?)(ms|[wdhms])")
_ISO_DURATION = re.compile(r"P([0-9]+D)?(?:T(?=[0-9])([0-9]+H)?([0-9]+M)?([0-9.]+S)?)?")


def parse_duration(text: str) -> int | None:
    """Milliseconds of `90s`, `1h30m` or ISO 8601's `PT1H30M`. None for other text."""
    if iso := _ISO_DURATION.fullmatch(text):
        text = "".join(iso.groups("")).lower()
    parts = _PART.findall(text)
    if not parts or "".join(number + unit for number, unit in parts) != text:
        return None
    milliseconds = round(sum(float(number) * _UNIT_MS[unit] for number, unit in parts))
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


def config_value(key: str, text: str) -> str:
    """The value to send to a broker: for a key that ends in `.ms`, a duration such as `1h` becomes milliseconds."""
    milliseconds = parse_duration(text.strip()) if key.endswith(".ms") else None
    return text if milliseconds is None else str(milliseconds)


def parse_datetime(text: str) -> int | None:
    """Milliseconds since 1970 of an ISO 8601 time, which is UTC without a zone. None for other text."""
    with contextlib.suppress(ValueError, OverflowError):
        moment = datetime.fromisoformat(text)
        return round((moment if moment.tzinfo else moment.replace(tzinfo=UTC)).timestamp() * 1000)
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
        forms = f"{duration}milliseconds since 1970 or a time such as 2026-01-31T12:00:00"
        raise CommandError(f"{option} {text!r} is not {forms}", exit_code=2)
    return milliseconds

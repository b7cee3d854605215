"""Avro's dates, times and timestamps as ISO 8601 text, exact to their unit."""

from __future__ import annotations

import re
from datetime import UTC, date, datetime, time, timedelta

_EPOCH = datetime(1970, 1, 1)
_DIGITS = {"millis": 3, "micros": 6, "nanos": 9}
_SECOND = timedelta(seconds=1)
_DAY_SECONDS = 86_400
_FRACTION = re.compile(r"(?<=\d\d:\d\d:\d\d)[.,](\d+)")


def time_text(logical: str, number: int) -> str | int:
    """The text; the number itself if it is outside the years 1 to 9999 or, for a time, outside the day."""
    try:
        if logical == "date":
            return (_EPOCH + timedelta(days=number)).date().isoformat()
        family, _, unit = logical.rpartition("-")
        seconds, fraction = divmod(number, 10 ** _DIGITS[unit])
        text = f"{(_EPOCH + timedelta(seconds=seconds)).isoformat()}.{fraction:0{_DIGITS[unit]}}"
    except OverflowError:
        return number
    if family == "time":
        return text.partition("T")[2] if 0 <= seconds < _DAY_SECONDS else number
    return f"{text}Z" if family == "timestamp" else text


def time_number(logical: str, text: str) -> int:
    """The inverse of `time_text`. A timestamp without a zone is in UTC. Raises ValueError instead of rounding."""
    if logical == "date":
        return (date.fromisoformat(text) - _EPOCH.date()).days
    family, _, unit = logical.rpartition("-")
    digits = _DIGITS[unit]
    found = _FRACTION.search(text)
    fraction = found[1].rstrip("0") if found else ""
    whole = _FRACTION.sub("", text, count=1)
    moment = datetime.combine(_EPOCH, time.fromisoformat(whole)) if family == "time" else datetime.fromisoformat(whole)
    if len(fraction) > digits or moment.microsecond:
        raise ValueError(f"write the time as HH:MM:SS with at most {digits} digits after the point")
    if moment.tzinfo is not None and family != "timestamp":
        raise ValueError("it must not have a time zone")
    seconds = (moment - (_EPOCH if moment.tzinfo is None else _EPOCH.replace(tzinfo=UTC))) // _SECOND
    return int(seconds * 10**digits + int(fraction.ljust(digits, "0")))

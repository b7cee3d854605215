"""Durations and times of the command line."""

import pytest

from odradek.client.errors import CommandError
from odradek.client.times import cutoff_ms, parse_datetime, parse_duration, timestamp_ms


@pytest.mark.parametrize(
    ("text", "milliseconds"),
    [
        ("500ms", 500),
        ("1.5s", 1500),
        ("10m", 600_000),
        ("1h30m", 5_400_000),
        ("1w2d", 777_600_000),
        ("P1DT2H30M", 95_400_000),
        ("PT0.25S", 250),
        ("14d", 1_209_600_000),
        ("2 h", 7_200_000),
        ("15min", 900_000),
        ("1 hour 30 minutes", 5_400_000),
        ("100 milliseconds", 100),
        ("2000us", 2),
    ],
)
def test_durations(text, milliseconds):
    assert parse_duration(text) == milliseconds


@pytest.mark.parametrize(
    "text", ["", "10", "m", "-1s", "1 month", "1M", "1 2h", "1hh", "P", "PT", "PT1..S", "9" * 18 + "w", "٣s"]
)
def test_what_is_no_duration(text):
    assert parse_duration(text) is None


@pytest.mark.parametrize(
    ("text", "milliseconds"),
    [("10s", 90_000), ("1h", 0), ("1234", 1234), ("1970-01-01T00:00:02", 2000), ("1970-01-01T01:00:03+01:00", 3000)],
)
def test_timestamps(text, milliseconds):
    assert timestamp_ms(text, "--since", now_ms=100_000) == milliseconds


@pytest.mark.parametrize("text", ["", "yesterday", "1969-12-31", "9" * 19, "9" * 5000, "10m"])
def test_what_is_no_timestamp(text):
    with pytest.raises(CommandError, match="--timestamp"):
        timestamp_ms(text, "--timestamp")


NOON_MS = 1_799_582_400_000  # of 2027-01-10, in UTC


@pytest.mark.parametrize(
    "text",
    [
        "2027-01-10T12:00Z",
        "2027-01-10 12:00:00 UTC",
        "2027-01-10 12:00:00,000 GMT",
        "2027-01-10T13:00:00.000+01:00",
        "2027-01-10 13:00:00 +0100",
        "2027-01-10 13:00 UTC+01",
        "2027-01-10 -12:00",
        "2027-01-10-12:00Z",
        "20270110T1200Z",
        "2027-W01-7T12Z",
        str(NOON_MS),
        "1h",
    ],
)
def test_cutoffs(text):
    assert cutoff_ms(text, "--until", now_ms=NOON_MS + 3_600_000) == NOON_MS


@pytest.mark.parametrize(
    "text", ["2027-01-10 12:00", "2027-01-10_12:00:00", "2027-01-10-12:00:00", "20270110-120000", "20270110T12"]
)
def test_only_a_cutoff_needs_a_zone(text):
    assert timestamp_ms(text, "--since") == NOON_MS
    with pytest.raises(CommandError, match="has no time zone"):
        cutoff_ms(text, "--until", NOON_MS)


@pytest.mark.parametrize(
    "text", [str(NOON_MS // 1000), "20270111", "20270110120000", str(NOON_MS * 1000), "1999-12-31 UTC", "9999w"]
)
def test_a_cutoff_in_another_age_is_refused(text):
    with pytest.raises(CommandError, match=r"is before the year 2000|is centuries ahead"):
        cutoff_ms(text, "--until", NOON_MS)


@pytest.mark.parametrize(
    "text", ["2027-01-10 01.30", "2027-01-10 01:30.5", "2027-01-10+01:00", "2027-01-10 12:00 CET", "2027-13-01"]
)
def test_a_time_that_could_be_misread_is_refused(text):
    assert parse_datetime(text) is None

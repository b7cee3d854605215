"""Durations and times of the command line."""

import pytest

from odradek.client.errors import CommandError
from odradek.client.times import parse_duration, timestamp_ms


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
    ],
)
def test_durations(text, milliseconds):
    assert parse_duration(text) == milliseconds


@pytest.mark.parametrize("text", ["", "10", "m", "-1s", "1 h", "1M", "1hh", "P", "PT", "PT1..S", "9" * 18 + "w", "٣s"])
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

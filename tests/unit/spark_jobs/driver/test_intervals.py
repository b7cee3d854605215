"""The jobs take the durations of all other commands."""

import pytest

from odradek.spark_jobs.driver.intervals import calendar_interval, interval


@pytest.mark.parametrize("text", ["90s", "1m30s", "90 seconds", "INTERVAL 1 MINUTE 30 SECONDS", "PT90S"])
def test_durations_become_intervals_of_spark(text):
    assert interval(text) == calendar_interval(text) == "90000 milliseconds"


def test_only_a_calendar_interval_has_months():
    assert calendar_interval("1 month") == "1 month"
    with pytest.raises(ValueError, match="is not a duration"):
        interval("1 month")

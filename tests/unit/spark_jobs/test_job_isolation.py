"""The jobs' default isolation level, and where a mirrored batch's records end."""

from __future__ import annotations

import json

import pytest

from odradek.spark_jobs._driver.isolation import committed_by_default
from odradek.spark_jobs._settings.options import ReadOptions
from odradek.spark_jobs.mirror.tails import record_ends

SOURCE = {"kafka.bootstrap.servers": "127.0.0.1:1", "subscribe": "t"}


@pytest.mark.parametrize("name", ["kafka.isolation.level", "Kafka.Isolation.Level"])
def test_the_users_isolation_level_wins(name: str) -> None:
    assert ReadOptions.parse(committed_by_default(SOURCE), streaming=True).read_committed
    given = {**SOURCE, name: "read_uncommitted"}
    assert committed_by_default(given) == given


def test_a_tail_without_records_claims_nothing_about_the_offsets_before_it() -> None:
    rows = [{"topic": "t", "partition": 0, "offset": offset} for offset in (990, 970)]
    ends = {("t", 0): 1000, ("t", 1): 1000, ("t", 2): 0}
    assert record_ends(ends, json.dumps(rows)) == {("t", 0): 991, ("t", 1): 960, ("t", 2): 0}

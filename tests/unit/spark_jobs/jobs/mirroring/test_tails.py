"""Where a mirrored batch's records end."""

from __future__ import annotations

import json

from odradek.spark_jobs.jobs.mirroring.tails import record_ends


def test_a_tail_without_records_claims_nothing_about_the_offsets_before_it() -> None:
    rows = [{"topic": "t", "partition": 0, "offset": offset} for offset in (990, 970)]
    ends = {("t", 0): 1000, ("t", 1): 1000, ("t", 2): 0}
    assert record_ends(ends, json.dumps(rows)) == {("t", 0): 991, ("t", 1): 960, ("t", 2): 0}

"""Where the copied records of a batch end in each source partition.

A transactional partition ends with markers, and often with aborted records. A group that has read everything has
committed an offset before them, and would otherwise be translated to the start of the batch. The offsets near each
partition's end are collected while the batch is written, so nothing is read twice.
"""

from __future__ import annotations

import json
from collections.abc import Mapping

from odradek.spark_jobs.options.read import Partition

BLOCK = 32
"""The tail of a partition is its last two blocks of this many offsets."""


def tail_expression(ends: Mapping[Partition, int]) -> str:
    """A Spark SQL aggregate: the JSON of the rows in the tails. Topic names contain nothing that needs escaping."""
    blocks = [
        f"'{topic} {partition} {_tail_start(end) // BLOCK + step}'"
        for (topic, partition), end in ends.items()
        for step in (0, 1)
    ]
    in_tail = f"concat_ws(' ', topic, `partition`, `offset` div {BLOCK}) in ({', '.join(blocks)})" if ends else "false"
    return f"to_json(collect_list(if({in_tail}, struct(topic, `partition`, `offset`), null)))"


def record_ends(ends: Mapping[Partition, int], tails: str) -> dict[Partition, int]:
    """For each partition, an offset from which the batch has no records; `tails` is the value of `tail_expression`."""
    found = {place: _tail_start(end) for place, end in ends.items()}
    for row in json.loads(tails):
        place = (row["topic"], row["partition"])
        found[place] = max(found[place], row["offset"] + 1)
    return found


def _tail_start(end: int) -> int:
    return max(0, (end - 1) // BLOCK - 1) * BLOCK

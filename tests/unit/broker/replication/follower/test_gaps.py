"""Followers whose log does not join up: recovery has found offsets missing, or it ends inside a batch."""

from __future__ import annotations

from pathlib import Path

import pytest

from odradek.log.config import LogConfig
from odradek.log.errors import UnexpectedAppendOffsetError
from tests.unit.broker.harness import TOPIC_ID, TP, LeadingBroker
from tests.unit.log.harness import append, batch, contents


@pytest.mark.parametrize(
    ("leader", "isr", "policy", "end"),
    [
        (2, [2], "delete", 1),
        (2, [2], "compact", 1),
        (2, [1, 2], "delete", 1),
        (2, [1, 2], "compact", 1),
        (1, [1], "compact", 3),
        (1, [1], "delete", 3),
    ],
)
def test_a_follower_fetches_again_from_a_gap(
    tmp_path: Path, leader: int, isr: list[int], policy: str, end: int
) -> None:
    broker = LeadingBroker(tmp_path)
    log = broker.manager.log_manager.get_or_create_log(TP, topic_id=TOPIC_ID)
    log.update_config(LogConfig(cleanup_policy=frozenset({policy})))
    for _ in range(3):
        append(log, b"v")
    log.losses.gap_offset = 1
    broker.obey(leader, isr, epoch=1)
    assert log.log_end_offset == end
    append(log, b"later", epoch=1)
    broker.obey(2, [2], epoch=2)
    assert log.log_end_offset == end + 1, "only the first role decides"


@pytest.mark.parametrize(("leader", "first_dirty", "end"), [(2, 2, 3), (2, 1, 1), (-1, 0, 3)])
def test_an_isr_member_keeps_a_cleaned_range_and_the_only_copy(
    tmp_path: Path, leader: int, first_dirty: int, end: int
) -> None:
    broker = LeadingBroker(tmp_path)
    manager = broker.manager.log_manager
    log = manager.get_or_create_log(TP, topic_id=TOPIC_ID)
    log.losses.gap_offset = 1
    for _ in range(3):
        append(log, b"v")
    manager.cleaner.manager.update_position(log.parent_dir, TP, first_dirty)
    broker.obey(leader, [1, 2], epoch=1)
    assert log.log_end_offset == end


def test_a_follower_that_ends_at_a_log_start_inside_a_batch_starts_over(tmp_path: Path) -> None:
    broker = LeadingBroker(tmp_path)
    broker.obey(2, [2], epoch=1)
    partition, leaders = broker.partition, batch(b"deleted", b"kept")
    partition.append_as_follower(batch(b"of an earlier leader"))
    with pytest.raises(UnexpectedAppendOffsetError):
        partition.append_as_follower(leaders, source_start=0)
    partition.append_as_follower(leaders, source_start=1)
    assert partition.log is not None
    assert contents(partition.log, 1) == [(1, b"kept")]

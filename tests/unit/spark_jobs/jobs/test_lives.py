"""When an archived topic begins another life, and in which life a group's position lies."""

import pytest

from odradek.network.protocol import uuids
from odradek.spark_jobs.connector.offsets.position import Position
from odradek.spark_jobs.jobs.backup.lives import Rebirth, life_at, with_rebirths

OLD, NEW = b"o" * 16, b"n" * 16


def at(*offsets, topic_id=OLD):
    return Position({("t", number): each for number, each in enumerate(offsets)}, {"t": topic_id})


@pytest.mark.parametrize("after", [at(5, 9), at(7, 9, 1, topic_id=NEW), Position({}, left=at(5, 9))])
def test_a_position_that_advances_or_moves_to_a_copy_begins_no_life(after):
    assert with_rebirths({}, at(5, 9), after) == {}


def test_a_position_that_goes_back_begins_one():
    first = with_rebirths({}, at(5, 9), at(5, 7))
    assert with_rebirths(first, at(5, 9), at(0, topic_id=NEW)) == {
        "t": [Rebirth([5, 7], None), Rebirth([0], uuids.to_text(OLD))]
    }


def test_the_life_of_an_offset():
    rebirths = [Rebirth([7], "a"), Rebirth([12], "b")]
    assert [life_at(rebirths, "c", 0, offset) for offset in (6, 7, 11, 12)] == [0, 1, 1, 2]
    assert life_at(rebirths, "c", 1, 0) == 2
    assert [life_at(rebirths, topic_id, 0, 20) for topic_id in "ab"] == [0, 1]

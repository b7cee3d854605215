"""The offsets of one group."""

from odradek.broker.coordinators.groups.group_offsets import GroupOffsets, OffsetAndMetadata
from tests.support.groups import partition


def test_the_later_in_the_log_wins_whatever_the_order_of_acknowledgements() -> None:
    offsets = GroupOffsets("g")
    name, first, second = partition("t-0"), OffsetAndMetadata(1), OffsetAndMetadata(2)
    offsets.prepare({name: first})
    offsets.prepare({name: second})
    offsets.all_appended({name: second}, 11)
    assert not offsets.is_unstable(name)
    offsets.prepare({name: OffsetAndMetadata(3)})
    offsets.all_appended({name: first}, 10)
    assert offsets.get(name) == second
    assert offsets.is_unstable(name)

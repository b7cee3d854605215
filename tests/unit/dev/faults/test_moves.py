"""A requested rebalance concerns the members that the group had then."""

from types import SimpleNamespace

import pytest

from odradek.broker.coordinators.groups.classic.requests import LeavingMember
from odradek.dev.faults.moves import Moves
from odradek.network.protocol.api import ApiKey
from tests.support.groups import Coordinator, subscription
from tests.support.mixed_groups import assignment

COOPERATIVE = (("cooperative-sticky", subscription("t")),)


@pytest.mark.parametrize("is_replaced", [False, True], ids=["the same consumer", "that of a later test"])
def test_only_a_member_of_that_time_loses_its_partitions(is_replaced):
    coordinator, served, ended = Coordinator(), [], []
    moves = Moves(SimpleNamespace(group_coordinator=coordinator.core), served.append, lambda *_: None)
    (member,) = coordinator.stable(protocols=COOPERATIVE)
    assert moves.start("g", lambda: ended.append(True))
    if is_replaced:
        coordinator.leave(LeavingMember(member.member_id, None))
    joined = coordinator.join("" if is_replaced else member.member_id, protocols=COOPERATIVE)
    coordinator.advance(5, 1)
    given = SimpleNamespace(member_id=joined.value.member_id, assignment=assignment(0))
    message = SimpleNamespace(group_id="g", assignments=[given])
    moves.handle(SimpleNamespace(header=SimpleNamespace(api_key=ApiKey.SYNC_GROUP), message=message))
    assert len(served) == 1
    assert (given.assignment == assignment(0), bool(ended)) == (is_replaced, is_replaced)

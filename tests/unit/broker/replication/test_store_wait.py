"""How long a new leader of a tiered partition waits for the store."""

import pytest

from odradek.broker.replication._completeness import Completeness, StoreWait
from odradek.network.protocol._replica_tags import Doubt


@pytest.mark.parametrize(
    ("leads", "wins", "wait"),
    [(True, False, StoreWait.UNTIL_COMPARED), (True, True, StoreWait.BRIEF), (False, False, StoreWait.NONE)],
    ids=["elected from outside the ISR", "elected uncleanly, with records", "joined as a follower"],
)
def test_only_following_a_leader_ends_the_wait_of_a_log_that_was_lost(leads, wins, wait):
    own = Completeness(Doubt.LOST)
    own.note_isr(is_listed=False)
    own.note_isr(is_listed=True, leads=leads)
    own.take_lead(is_tiered=True, wins=wins)
    assert own.store_wait is wait

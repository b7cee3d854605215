"""The share partitions of two topics with one name."""

from odradek.broker.share_partitions.delayed_fetch import ShareFetch
from odradek.broker.share_partitions.manager import SWEEP_MS
from odradek.broker.share_partitions.partition import Limits
from tests.unit.broker.share_partitions.leaders import KEY, Leader


def test_unloading_the_old_topic_leaves_the_gauges_of_the_new_one():
    leader, new = Leader(), KEY._replace(topic_id=b"n" * 16)
    session = leader.join("m")
    assert leader.fetch(session) == []
    session.update([new], [KEY])
    leader.append(3)
    leader.partitions.fetch(ShareFetch(session, Limits(500, 1 << 20), 1, 500, lambda: False), [new], lambda _: None)
    leader.advance(SWEEP_MS)
    assert [each.key for each in leader.partitions.loaded()] == [new]
    in_flight = [metric() for name, metric in leader.metrics.items() if name.name == "InFlightMessageCount"]
    assert in_flight == [3]

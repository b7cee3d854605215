"""A share session cannot grow without limit through partitions that do not exist."""

import pytest

from odradek.broker.api import share_fetch
from odradek.network.protocol.messages.share_fetch import FetchPartition, FetchTopic
from tests.support import wire
from tests.support.share_member import ShareSession
from tests.unit.broker.in_process import KAFKA4, in_process_broker

LIMIT = 20


@pytest.mark.parametrize("fields", [{}, {"max_records": 0}, {"max_bytes": 0}], ids=str)
def test_unknown_partitions_are_dropped_and_the_others_stay(tmp_path, chroot, monkeypatch, fields):
    monkeypatch.setattr(share_fetch, "_MAX_REFUSED", LIMIT)
    with in_process_broker(tmp_path, chroot, KAFKA4) as broker, wire.connected(broker) as connection:
        topic_id = broker.create("jobs")
        member = ShareSession(connection, "queue", topic_id)
        member.fetch(max_records=0)
        session = broker.context.share_partitions().sessions.get("queue", member.id)
        for number in range(1, 7):
            partitions = [FetchPartition(partition_index=100 * number + index) for index in range(LIMIT // 2)]
            topic = FetchTopic(topic_id=topic_id if number % 2 else bytes([number]) * 16, partitions=partitions)
            assert member.send_fetch(topics=[topic], **fields).error_code == 0
            assert len(session.partitions) <= LIMIT + 1
        assert ("queue", topic_id, 0) in session.partitions

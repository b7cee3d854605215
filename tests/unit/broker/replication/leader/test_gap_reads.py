"""Only fetches of copied offsets are searched for gap batches."""

from types import SimpleNamespace

import pytest

from odradek.broker.admin import origins
from odradek.broker.replication.leader.gap_reads import offset_behind_gaps
from odradek.broker.replication.results import CONSUMER_REPLICA_ID
from odradek.log.records.stored_checks import gap_batch
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.origin_tags import ORIGINAL, Closed, Filling, Opened

ID = bytes(range(16))


@pytest.mark.parametrize(
    ("origin", "partition", "offset", "is_searched"),
    [
        (Filling(ID), 0, 500, True),
        (Opened(ID, (99, 10)), 1, 9, True),
        (Opened(ID, (99, 10)), 1, 10, False),
        (Opened(ID, (99, 10), new_starts=(199, 110)), 1, 109, True),
        (Opened(ID, (99, 10), new_starts=(199, 110)), 1, 110, False),
        (Opened(ID, (99,)), 1, 0, False),
        (Closed(ORIGINAL, ID), 0, 0, False),
        (None, 0, 0, False),
    ],
)
def test_where_a_fetch_is_searched(monkeypatch, origin, partition, offset, is_searched):
    stored = {"t": SimpleNamespace(origin=origin, copy_id=ID)} if origin else {}
    monkeypatch.setattr(origins, "read_origin_znodes", lambda *_: stored)
    env = SimpleNamespace(copies={"t": None})
    origins.OriginAdmin(None, None, {}, env.copies).read(["t"])

    log = SimpleNamespace(env=env, topic_partition=TopicPartition("t", partition))
    records = bytes(gap_batch(offset, offset + 1))
    result = SimpleNamespace(records=records, size=len(records), high_watermark=1000)
    params = SimpleNamespace(version=10, replica_id=CONSUMER_REPLICA_ID, isolation=None)
    assert offset_behind_gaps(log, offset, result, params, 1000) == (offset + 1 if is_searched else None)

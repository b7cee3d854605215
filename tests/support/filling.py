"""Fills topics by hand, as the copier does."""

from odradek.client.admin.origins import write_origins
from odradek.log.records.record import BatchBuilder, iter_records
from odradek.network.protocol.messages import delete_records
from odradek.network.protocol.origin_tags import FILL_ACKS, FILL_PREFIX, Filling
from tests.support import wire
from tests.support.batches import iter_batches

ORIGIN_ID = bytes(range(16))


def copied(*offsets, key=None, size=8, timestamp=None, **options):
    """One batch whose records have these offsets, and say so in their values."""
    builder = BatchBuilder(base_offset=offsets[0], **options)
    for offset in offsets:
        builder.append(wire.now_ms() if timestamp is None else timestamp, key, (b"%d" % offset).ljust(size), (), offset)
    return bytes(builder.build())


def set_origin(cluster, topic, origin=Filling(ORIGIN_ID)):  # noqa: B008
    """Returns the refusal, if any."""
    with cluster.client() as client:
        return write_origins(client, {topic: origin}).get(topic)


def fill_request(topic, follows, *batches):
    return wire.produce_request(topic, FILL_PREFIX.pack(follows) + b"".join(batches), acks=FILL_ACKS)


def fill(cluster, topic, follows, *batches):
    """Returns the leader's answer for partition 0."""
    with cluster.client() as client:
        response = client.call_leader(topic, 0, fill_request(topic, follows, *batches), max_version=11)
    return response.responses[0].partition_responses[0]


def start_request(topic, offset):
    partitions = [delete_records.DeleteRecordsPartition(partition_index=0, offset=offset)]
    topics = [delete_records.DeleteRecordsTopic(name=topic, partitions=partitions)]
    return delete_records.DeleteRecordsRequest(topics=topics, timeout_ms=30_000)


def fetched_batches(broker, topic):
    """All batches of partition 0, as its leader stores them."""
    offset, end = (wire.list_offset(broker, topic, mark).offset for mark in (-2, -1))
    found = []
    while offset < end:
        answer = wire.fetch(broker, topic, offset, replica_id=-2)
        assert not answer.error_code
        found += iter_batches(answer.records)
        offset = found[-1].next_offset
    return found


def stored_offsets(broker, topic):
    records = [record for batch in fetched_batches(broker, topic) for record in iter_records(batch)]
    assert all(int(each.value) == each.offset for each in records)
    return [each.offset for each in records]

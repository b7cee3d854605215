"""Whatever becomes of a Produce request, its bytes are freed without a garbage collection, which may be hours away."""

import gc

import pytest

from odradek.log.records.batch import RecordBatch
from odradek.log.records.compression.codecs import Codec
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.server.requests.request import Request
from tests.support.wire import batch, fresh_name, produce_request
from tests.unit.broker.requests.driven import driven_broker
from tests.unit.broker.requests.produce.producing import create_topic, empty_records


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with driven_broker(tmp_path_factory.mktemp("memory")) as running:
        yield running


def with_wrong_checksum():
    return batch([b"value"]).replace(b"value", b"VALUE")


def undecodable():
    data = batch([b"v"], codec=Codec.GZIP)
    data[61] ^= 1
    RecordBatch(data).set_max_timestamp(0, 1)  # computes the checksum again
    return data


def follow(broker, topic):
    broker.set_leader(topic, 0, 2, [1, 2])


def lose_log(broker, topic):
    broker.partition(topic).clear()


def begin_sequence(broker, topic):
    assert produce(broker, topic, numbered(0)) == ErrorCode.NONE


def numbered(sequence, **options):
    return batch([b"v"], producer_id=1, producer_epoch=0, base_sequence=sequence, **options)


def produce(broker, topic, records):
    client = broker.client()
    client.send(produce_request(topic, records), 11)
    broker.turn(client)
    return client.response().responses[0].partition_responses[0].error_code


CASES = {
    "stored": (batch([b"v"]), None, ErrorCode.NONE),
    "too costly for the event loop": (batch([bytes(2 << 20)], codec=Codec.ZSTD), None, ErrorCode.NONE),
    "rebuilt in the pool": (empty_records(3000), None, ErrorCode.NONE),
    "wrong checksum": (with_wrong_checksum(), None, ErrorCode.CORRUPT_MESSAGE),
    "undecodable": (undecodable(), None, ErrorCode.UNKNOWN_SERVER_ERROR),
    "undecodable, for a follower": (undecodable(), follow, ErrorCode.NOT_LEADER_OR_FOLLOWER),
    "for a follower": (batch([b"v"]), follow, ErrorCode.NOT_LEADER_OR_FOLLOWER),
    "no log": (batch([b"v"]), lose_log, ErrorCode.NOT_LEADER_OR_FOLLOWER),
    "duplicate": (numbered(0), begin_sequence, ErrorCode.NONE),
    "out of order": (numbered(5), begin_sequence, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER),
    "no transactional id": (numbered(0, transactional=True), None, ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED),
}


@pytest.mark.parametrize(("records", "prepare", "error"), CASES.values(), ids=CASES)
def test_no_reference_cycle_keeps_a_request(broker, records, prepare, error, caplog):
    caplog.set_level("CRITICAL", "broker")  # a captured record would keep the error
    create_topic(broker, topic := fresh_name())
    if prepare is not None:
        prepare(broker, topic)
    gc.collect(0)
    gc.disable()
    gc.set_debug(gc.DEBUG_SAVEALL)
    try:
        assert produce(broker, topic, records) == error
        gc.collect(0)
        assert ApiKey.PRODUCE not in [each.header.api_key for each in gc.garbage if isinstance(each, Request)]
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        gc.enable()

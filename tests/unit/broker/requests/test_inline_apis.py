"""What a processor runs itself is short, whatever a client asks for."""

from types import SimpleNamespace

import pytest

from odradek.broker.assembly import inline_apis
from odradek.log.config import LogConfig
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.messages.add_partitions_to_txn import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnTransaction,
)
from odradek.network.protocol.messages.end_txn import EndTxnRequest
from odradek.network.protocol.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
)

MARKERS = WriteTxnMarkersRequest(
    markers=[WritableTxnMarker(topics=[WritableTxnMarkerTopic(name=name, partition_indexes=[0]) for name in "ab"])]
)


class Undecoded:
    """A request that may not be looked into."""

    def __init__(self, api_key, size):
        self.header = SimpleNamespace(api_key=api_key, api_version=9)
        self.size = size

    @property
    def message(self):
        raise AssertionError("decoded on the loop")


def rule(flushed_topic=None):
    def log_of(topic, number):
        return SimpleNamespace(config=LogConfig(flush_messages=1) if topic == flushed_topic else LogConfig())

    broker = SimpleNamespace(
        txn_coordinator=SimpleNamespace(store=SimpleNamespace(partition_of=lambda transactional_id: 7)),
        replica_manager=SimpleNamespace(partitions=SimpleNamespace(log_of=log_of)),
    )
    return inline_apis.inline_rule(broker)


@pytest.mark.parametrize("key", rule().apis, ids=lambda key: ApiKey(key).name)
def test_a_large_request_is_not_even_decoded(key):
    assert not rule().apis[key](Undecoded(key, inline_apis.MAX_BYTES + 1))


def test_a_request_that_its_group_handler_declines_goes_to_the_pool():
    assert set(rule().groups) == {ApiKey.PRODUCE, ApiKey.FETCH, ApiKey.OFFSET_COMMIT}
    assert not set(rule().groups) & set(rule().apis)


@pytest.mark.parametrize(
    ("message", "version", "written"),
    [
        (AddPartitionsToTxnRequest(v3_and_below_transactional_id="t"), 3, "__transaction_state"),
        (
            AddPartitionsToTxnRequest(transactions=[AddPartitionsToTxnTransaction(transactional_id="t")]),
            4,
            "__transaction_state",
        ),
        (EndTxnRequest(transactional_id="t"), 5, "__transaction_state"),
        (MARKERS, 1, "b"),
    ],
)
def test_a_request_of_a_transaction_runs_on_the_loop_unless_it_may_flush(message, version, written):
    header = SimpleNamespace(api_key=message.API_KEY, api_version=version)
    request = SimpleNamespace(header=header, size=100, message=message)
    assert rule("other").allows(request)
    assert not rule(written).allows(request)

"""The division of the descriptor limit, and who may use the brokers' reserve."""

from __future__ import annotations

import re
from types import SimpleNamespace

import pytest

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.requests.gates.broker_requests import is_from_broker
from odradek.broker.server.descriptor_budget import DescriptorBudget
from odradek.log.files.open_file_bound import OpenFileBound
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.messages.fetch import FetchRequest
from odradek.timer.clock import ManualClock

CONFIG = KafkaConfig({"zookeeper.connect": "127.0.0.1:2181"})


@pytest.mark.parametrize(("limit", "clients"), [(320, 167), (1024, 600), (100_000, 68_024)])
def test_only_the_inter_broker_listener_goes_beyond_the_share_of_clients(limit, clients):
    budget = DescriptorBudget(limit, CONFIG).for_connections(OpenFileBound(10), ManualClock())
    assert budget.allows("EXTERNAL", clients)
    assert not budget.allows("EXTERNAL", clients + 1)
    assert budget.allows("PLAINTEXT", clients + 20)
    assert not budget.allows("PLAINTEXT", clients + limit // 16 + 1)


def test_a_limit_that_is_too_low_is_refused_with_one_that_works():
    with pytest.raises(ConfigError, match="limit of 50 is too low") as refusal:
        DescriptorBudget(50, CONFIG)
    assert DescriptorBudget(int(re.search(r"at least (\d+)", str(refusal.value))[1]), CONFIG).clients > 0


@pytest.mark.parametrize("authorized", [True, False])
@pytest.mark.parametrize(
    ("key", "version", "message", "inter_broker"),
    [
        (ApiKey.FETCH, 12, FetchRequest(replica_id=0), True),
        (ApiKey.FETCH, 12, FetchRequest(), False),
        (ApiKey.FETCH, 15, FetchRequest(), False),
        (ApiKey.ADD_PARTITIONS_TO_TXN, 3, None, False),
        (ApiKey.ADD_PARTITIONS_TO_TXN, 4, None, True),
        (ApiKey.UPDATE_METADATA, 8, None, True),
        (ApiKey.METADATA, 9, None, False),
    ],
)
def test_a_broker_is_recognized_by_request_and_permission(key, version, message, inter_broker, authorized):
    authorizer = SimpleNamespace(allows_everything=False, authorize=lambda *_, **__: authorized)
    header, broker = SimpleNamespace(api_key=key), SimpleNamespace(authorizer=authorizer)
    call = SimpleNamespace(header=header, version=version, request=message, broker=broker, connection=None)
    assert is_from_broker(call) == (inter_broker and authorized)

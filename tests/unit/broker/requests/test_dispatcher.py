"""What a processor runs itself is short, whatever a client asks for."""

import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from odradek.broker.api import import_handlers
from odradek.broker.requests.contract import QUICK_BYTES
from odradek.broker.requests.dispatcher import Dispatcher
from odradek.network.protocol.api import ApiKey


class Undecoded:
    """A request that may not be looked into."""

    def __init__(self, api_key, size):
        self.header = SimpleNamespace(api_key=api_key, api_version=9)
        self.size = size

    @property
    def message(self):
        raise AssertionError("decoded on the loop")


def rule(broker=None):
    import_handlers()
    return Dispatcher(broker or MagicMock(), {}).inline_rule()


@pytest.mark.parametrize("key", rule().apis, ids=lambda key: ApiKey(key).name)
def test_a_large_request_is_not_even_decoded(key):
    assert not rule().apis[key](Undecoded(key, QUICK_BYTES + 1))


def test_a_request_that_its_group_handler_declines_goes_to_the_pool():
    assert set(rule().groups) == {
        ApiKey.PRODUCE,
        ApiKey.FETCH,
        ApiKey.OFFSET_COMMIT,
        ApiKey.SHARE_FETCH,
        ApiKey.SHARE_ACKNOWLEDGE,
    }
    assert not set(rule().groups) & set(rule().apis)


@pytest.mark.parametrize("key", [ApiKey.ADD_PARTITIONS_TO_TXN, ApiKey.END_TXN, ApiKey.WRITE_TXN_MARKERS])
def test_a_small_request_of_a_transaction_runs_on_the_loop(key):
    assert rule().allows(Undecoded(key, 100))


def test_only_the_heartbeat_of_a_busy_group_goes_to_the_pool():
    groups = {name: SimpleNamespace(lock=threading.RLock()) for name in ("busy", "idle")}
    broker = MagicMock()
    broker.group_coordinator.owned.served = lambda partition, group_id: groups.get(group_id)
    allows = rule(broker).apis[ApiKey.HEARTBEAT]
    names = ("busy", "idle", "unknown")
    requests = [SimpleNamespace(size=50, message=SimpleNamespace(group_id=name)) for name in names]
    with ThreadPoolExecutor(1) as loop:
        with groups["busy"].lock:
            assert list(loop.map(allows, requests)) == [False, True, True]
        assert list(loop.map(allows, requests)) == [True, True, True]
        assert all(group.lock.acquire(blocking=False) for group in groups.values())

"""A Heartbeat leaves the event loop while another thread holds its group's lock."""

import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from unittest.mock import MagicMock

from odradek.broker.assembly.inline_apis import inline_rule
from odradek.network.protocol.api import ApiKey


def test_only_the_heartbeat_of_a_busy_group_goes_to_the_pool():
    groups = {name: SimpleNamespace(lock=threading.RLock()) for name in ("busy", "idle")}
    broker = MagicMock()
    broker.group_coordinator.owned.served = lambda partition, group_id: groups.get(group_id)
    allows = inline_rule(broker).apis[ApiKey.HEARTBEAT]
    names = ("busy", "idle", "unknown")
    requests = [SimpleNamespace(size=50, message=SimpleNamespace(group_id=name)) for name in names]
    with ThreadPoolExecutor(1) as loop:
        with groups["busy"].lock:
            assert list(loop.map(allows, requests)) == [False, True, True]
        assert list(loop.map(allows, requests)) == [True, True, True]
        assert all(group.lock.acquire(blocking=False) for group in groups.values())

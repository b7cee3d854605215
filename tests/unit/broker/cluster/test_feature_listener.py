"""The feature listener on a real ZooKeeper."""

from __future__ import annotations

import threading
from collections.abc import Iterator

import pytest

from odradek.broker.cluster.feature_listener import FeatureListener, IncompatibleFeaturesError
from odradek.broker.cluster.features import Features
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.kazoo.session import KazooSession
from odradek.controller.zk.ops import Delete
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import FeatureZnode
from odradek.timer.clock import SystemClock
from tests.support.znodes import (
    write_feature,
)

WAIT_MS = 60_000
NONE = FeatureZnode(2, True, {})
FINALIZED = FeatureZnode(2, True, {"later": 3})


class Watched:
    """A listener and what it said."""

    def __init__(self, chroot: str) -> None:
        session = KazooSession(chroot, session_timeout_ms=6000)
        session.start()
        self.zk = ZkClient(session)
        self.zk.create_startup_paths()
        self.published: list[Features] = []
        self.halted = threading.Event()
        self.listener = FeatureListener(self.zk, self.published.append, self.halted.set, SystemClock())


@pytest.fixture
def watched(chroot: str) -> Iterator[Watched]:
    made = Watched(chroot)
    yield made
    made.listener.close()
    made.zk.close()


def test_it_follows_a_znode_that_comes_after_it(watched: Watched) -> None:
    watched.listener.start()
    assert watched.published == [Features()]
    write_feature(watched.zk, NONE)
    watched.listener.await_epoch(0, WAIT_MS)
    watched.listener.await_epoch(write_feature(watched.zk, NONE), WAIT_MS)
    assert watched.published[-1] == Features(1, {})
    with pytest.raises(TimeoutError):
        watched.listener.await_epoch(2, 10)


def test_disabled_and_unreadable_are_no_features(watched: Watched) -> None:
    write_feature(watched.zk, FeatureZnode(2, False, {}))
    watched.listener.start()
    assert watched.published == [Features()]
    write_feature(watched.zk, NONE)
    watched.listener.await_epoch(1, WAIT_MS)
    watched.zk.session.submit([Delete(paths.FEATURE)])
    watched.zk.create_recursive(paths.FEATURE, b"not json")
    write_feature(watched.zk, NONE)
    watched.listener.await_epoch(1, WAIT_MS)
    assert not watched.halted.is_set()


def test_a_broker_does_not_start_with_features_it_lacks(watched: Watched) -> None:
    write_feature(watched.zk, FINALIZED)
    with pytest.raises(IncompatibleFeaturesError, match="later"):
        watched.listener.start()


def test_a_broker_does_not_go_on_with_features_it_lacks(watched: Watched) -> None:
    watched.listener.start()
    write_feature(watched.zk, FINALIZED)
    assert watched.halted.wait(WAIT_MS / 1000)
    assert watched.published == [Features()]

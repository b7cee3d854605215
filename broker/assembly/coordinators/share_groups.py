"""What the coordinator of share groups gets from a broker: settings, the persister, and look-ups that may block."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Collection, Mapping
from typing import TypeVar

from odradek.broker.assembly.coordinators.group_lag import high_watermarks
from odradek.broker.assembly.coordinators.transactions import PeerConnections
from odradek.broker.config.share_settings import ShareSettings
from odradek.broker.coordinators.share.persister import Persister
from odradek.broker.requests.context import BrokerContext
from odradek.controller.zk.session import ZkError
from odradek.controller.zk.znodes.payloads import PayloadError
from odradek.log.topic_partition import TopicPartition
from odradek.timer.executor import ThreadExecutor

logger = logging.getLogger("broker.assembly.coordinators.share_groups")

MAX_LOOKUPS = 1_000
"""Of each kind, running or waiting. One more finds nothing, as if nobody had answered."""
_STOP_MS = 1_000

T = TypeVar("T")


class _Lookups:
    """Runs look-ups one at a time, on a thread that starts with the first."""

    def __init__(self, name: str, broker: BrokerContext) -> None:
        self._executor = ThreadExecutor(name, workers=broker.workers)
        self._lock = threading.Lock()
        self._unfinished = 0
        self.is_stopping = False

    def run(self, look_up: Callable[[], T], nothing: T, on_done: Callable[[T], None]) -> None:
        def work() -> None:
            found = nothing
            try:
                found = nothing if self.is_stopping else look_up()
            finally:
                with self._lock:
                    self._unfinished -= 1
                on_done(found)

        with self._lock:
            has_room = self._unfinished < MAX_LOOKUPS
            self._unfinished += has_room
        if has_room:
            self._executor.submit(work)
        else:
            on_done(nothing)

    def shutdown(self) -> None:
        self._executor.shutdown(_STOP_MS)


class BrokerShareServices:
    """Implements `ShareServices`."""

    def __init__(self, broker: BrokerContext) -> None:
        self._broker = broker
        self.max_size = broker.config.get_int("group.share.max.size")
        self._peers = PeerConnections(broker, "odradek-share-group-lag")
        self._topics = _Lookups("share-group-topics", broker)
        self._leaders = _Lookups("share-group-lag", broker)

    @property
    def persister(self) -> Persister:
        return self._broker.share_persister

    def settings_of(self, group_id: str) -> ShareSettings:
        return self._broker.share_settings.of(group_id)

    def find_deleted(self, topics: Mapping[bytes, str], on_done: Callable[[Collection[bytes]], None]) -> None:
        nothing: Collection[bytes] = ()
        self._topics.run(lambda: self._deleted(topics), nothing, on_done)

    def find_end_offsets(
        self, partitions: Collection[TopicPartition], on_done: Callable[[Mapping[TopicPartition, int]], None]
    ) -> None:
        ask = high_watermarks(self._broker, self._peers, lambda: self._leaders.is_stopping, lambda: None)
        nothing: Mapping[TopicPartition, int] = {}
        self._leaders.run(lambda: ask(partitions), nothing, on_done)

    def shutdown(self) -> None:
        """Stop the threads of the look-ups, and close their connections. Look-ups that still wait find nothing."""
        self._topics.is_stopping = self._leaders.is_stopping = True
        self._peers.close()
        self._topics.shutdown()
        self._leaders.shutdown()

    def _deleted(self, topics: Mapping[bytes, str]) -> Collection[bytes]:
        try:
            self._broker.zk.sync()
            stored = {name: self._broker.zk.topic(name) for name in topics.values()}
        except (ZkError, PayloadError) as error:
            logger.debug("cannot tell whether topics are deleted: %s", error)
            return ()
        existing = {topic.topic_id for topic in stored.values() if topic is not None}
        return [topic_id for topic_id in topics if topic_id not in existing]

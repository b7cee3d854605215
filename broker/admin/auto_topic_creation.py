"""Topics that come into being because somebody asked for them.

Internal topics get the settings their coordinators need. A topic whose creation is going on is not created a second
time; whoever asked gets a retriable error until the metadata shows it.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from odradek.broker.admin.internal_topics import creation_settings
from odradek.broker.admin.topics import Charge, TopicAdmin, free
from odradek.broker.cluster.zookeeper_errors import client_error_of
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.controller.topic_names import topic_name_fault
from odradek.network.protocol.errors import ErrorCode
from odradek.timer.clock import Clock
from odradek.timer.news import News

logger = logging.getLogger("broker.admin.auto_topic_creation")

_OF_THE_MOMENT = (ErrorCode.INVALID_REPLICATION_FACTOR, ErrorCode.UNKNOWN_SERVER_ERROR)
"""Failures that may be of this broker alone: it has not been told of the others, or ZooKeeper is away."""


@dataclass(slots=True)
class _Creation:
    """The state of one attempt to create a topic, shared by all who ask for it meanwhile.

    Lock-free: only the attempt's thread writes it.
    """

    is_under_way: bool = True
    """This turns False if the attempt fails, or finds a topic that is being deleted."""
    is_new: bool = False
    """The attempt has written the topic."""


class AutoTopicCreation:
    """Creates missing topics when requests name them. It is thread-safe, and `create` may wait for ZooKeeper."""

    def __init__(self, config: KafkaConfig, admin: TopicAdmin, clock: Clock, is_controller: Callable[[], bool]) -> None:
        self._config = config
        self._admin = admin
        self._is_controller = is_controller
        self._lock = threading.Lock()
        self._in_flight: dict[str, _Creation] = {}
        self._failures = News(clock)

    def create(
        self, topics: Iterable[str], charge: Charge = free, on_begun: Callable[[str, bool], None] = lambda *_: None
    ) -> dict[str, ErrorCode]:
        """Create what is not there. LEADER_NOT_AVAILABLE means: created, or existing, and soon usable.

        `on_begun` gets each topic whose creation has begun, and whether this call has begun it.
        """
        results: dict[str, ErrorCode] = {}
        for name in topics:
            results[name], creation = self.begin(name, charge)
            if creation.is_under_way:
                on_begun(name, creation.is_new and results[name] is ErrorCode.LEADER_NOT_AVAILABLE)
        return results

    def begin(self, name: str, charge: Charge = free) -> tuple[ErrorCode, _Creation]:
        """`create` for one topic. It also returns the creation that this call has begun or found."""
        if topic_name_fault(name) is not None:
            return ErrorCode.INVALID_TOPIC_EXCEPTION, _Creation(is_under_way=False)
        with self._lock:
            if name in self._in_flight:
                return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, self._in_flight[name]
            creation = self._in_flight[name] = _Creation()
        try:
            return self._create(name, charge, creation), creation
        finally:
            with self._lock:
                del self._in_flight[name]

    def _create(self, name: str, charge: Charge, creation: _Creation) -> ErrorCode:
        partitions, factor, configs = creation_settings(name, self._config)
        try:
            self._admin.create_topic(name, partitions, factor, configs, charge=charge)
        except Exception as error:
            code, message = client_error_of(error, if_expired=ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
            if code is ErrorCode.TOPIC_ALREADY_EXISTS:
                creation.is_under_way = self._admin.is_to_stay(name)
                return ErrorCode.LEADER_NOT_AVAILABLE
            creation.is_under_way = False
            # Clients that wait for the topic ask again and again.
            if self._failures.is_new(name, (code, message)):
                if code is ErrorCode.UNKNOWN_SERVER_ERROR:
                    logger.error("creating topic %s failed", name, exc_info=error)
                else:
                    logger.warning("creating topic %s failed: %s %s", name, code.name, message)
            if code in _OF_THE_MOMENT and not self._is_controller():
                # Clients take these for final. Kafka's brokers ask the controller, and answer this meanwhile.
                return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            return code
        self._failures.is_over(name)
        creation.is_new = True
        return ErrorCode.LEADER_NOT_AVAILABLE

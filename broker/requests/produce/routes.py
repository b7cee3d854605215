"""Where the batches for a partition go, and which rules apply to them. It is decided once and kept until it changes."""

from __future__ import annotations

from collections.abc import Callable, Container
from typing import Final

from odradek.broker.replication.partition import Partition
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.produce.topic_ids import is_other_topic
from odradek.log.config import LogConfig
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.budget import TooCostlyError
from odradek.log.records.traits import EVERYTHING
from odradek.log.records.validation.batch_checks import concerns_of
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode

_NO_BYTES: Final = -1


class Route:
    """A partition that requests name; immutable. `error` fails their batches; `config` is None if it has no log here.

    A batch is read if it has at most `max_bytes`, and the topic's rules apply to it if it has a trait of `concerns`.
    """

    __slots__ = ("concerns", "config", "error", "index", "max_bytes", "partition", "tp")

    def __init__(
        self, tp: TopicPartition, partition: Partition | None, config: LogConfig | None, error: ErrorCode | None
    ) -> None:
        self.tp = tp
        self.index = tp.partition
        self.partition = partition
        self.config = config
        self.error = error
        if config is None or error is not None:
            self.max_bytes, self.concerns = _NO_BYTES, EVERYTHING
        else:
            self.max_bytes, self.concerns = config.max_message_bytes, concerns_of(config)

    @property
    def log(self) -> PartitionLog | None:
        return None if self.partition is None else self.partition.log


class Routes:
    """The routes by topic name or id and by index, for one state of the metadata, the partitions and their settings.

    Only those to a local log are kept, so clients cannot make it grow. A log for which `is_costly` holds makes `find`
    raise TooCostlyError. Lock-free: threads that find the same route at once store equal ones.
    """

    __slots__ = ("_broker", "_is_costly", "_of_logs", "_of_partitions", "snapshot", "topics")

    def __init__(self, broker: BrokerContext, is_costly: Callable[[PartitionLog], bool] | None = None) -> None:
        self._broker = broker
        self._is_costly = is_costly
        self.snapshot = broker.metadata_cache.snapshot
        self._of_partitions = broker.replica_manager.partitions.revision
        self._of_logs = broker.replica_manager.log_manager.env.revision
        self.topics: dict[str | bytes, tuple[str | None, dict[int, Route]]] = {}

    def current(self) -> Routes:
        """These routes, or new ones if anything that they rest on has changed."""
        broker = self._broker
        replicas = broker.replica_manager
        if (
            self.snapshot is broker.metadata_cache.snapshot
            and self._of_partitions is replicas.partitions.revision
            and self._of_logs is replicas.log_manager.env.revision
        ):
            return self
        return Routes(broker, self._is_costly)

    def name_of(self, key: str | bytes) -> str | None:
        """None for an unknown id."""
        return key if isinstance(key, str) else self.snapshot.topic_names.get(key)

    def find(self, key: str | bytes, index: int) -> Route:
        """The route of a partition that `topics` does not have."""
        name = self.name_of(key)
        partition = self._broker.replica_manager.partitions.get((name, index))  # type: ignore[arg-type]  # an equal key
        log = None if partition is None else partition.log
        error = None
        known: Container[int] = self.snapshot.topics.get(name or "", ())
        if name is None or (isinstance(key, bytes) and is_other_topic(log, key)):
            error = ErrorCode.UNKNOWN_TOPIC_ID
        elif index not in known:
            error = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        if partition is None or log is None:
            return Route(TopicPartition(name or "", index), None, None, error)
        if self._is_costly is not None and self._is_costly(log):
            raise TooCostlyError
        route = Route(partition.topic_partition, partition, log.local.config, error)
        return self.topics.setdefault(key, (name, {}))[1].setdefault(index, route)

"""Where the batches for a partition go, and which rules apply to them. It is decided once and kept until it changes."""

from __future__ import annotations

from collections.abc import Container
from typing import TYPE_CHECKING, Final

from odradek.broker.replication.partition import Partition
from odradek.log.config import LogConfig
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.budget import TooCostlyError
from odradek.log.records.traits import EVERYTHING
from odradek.log.records.validation.batch_checks import concerns_of
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode

if TYPE_CHECKING:
    from odradek.broker.cluster.metadata_cache import MetadataCache
    from odradek.broker.replication.replica_manager import ReplicaManager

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

    Only those to a local log are kept, so clients cannot make it grow. Lock-free: threads that find the same route at
    once store equal ones.
    """

    __slots__ = ("_cache", "_of_logs", "_of_partitions", "_replicas", "snapshot", "topics")

    def __init__(self, cache: MetadataCache, replicas: ReplicaManager) -> None:
        self._cache, self._replicas = cache, replicas
        self.snapshot = cache.snapshot
        self._of_partitions = replicas.partitions.revision
        self._of_logs = replicas.log_manager.env.revision
        self.topics: dict[str | bytes, tuple[str | None, dict[int, Route]]] = {}

    def current(self) -> Routes:
        """These routes, or new ones if anything that they rest on has changed."""
        replicas = self._replicas
        if (
            self.snapshot is self._cache.snapshot
            and self._of_partitions is replicas.partitions.revision
            and self._of_logs is replicas.log_manager.env.revision
        ):
            return self
        return Routes(self._cache, replicas)

    def name_of(self, key: str | bytes) -> str | None:
        """The name of the topic with this name or id; None for an unknown id."""
        return key if isinstance(key, str) else self.snapshot.topic_names.get(key)

    def find(self, key: str | bytes, index: int, may_block: bool = True) -> Route:
        """The route of a partition that `topics` does not have. Raises TooCostlyError."""
        name = self.name_of(key)
        partition = self._replicas.partitions.get((name, index))  # type: ignore[arg-type]  # an equal key
        log = None if partition is None else partition.log
        error = None
        known: Container[int] = self.snapshot.topics.get(name or "", ())
        if name is None or (isinstance(key, bytes) and log is not None and log.topic_id not in (key, None)):
            # Until the metadata arrives, the log may belong to an earlier or a later topic of the same name.
            error = ErrorCode.UNKNOWN_TOPIC_ID
        elif index not in known:
            error = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        if partition is None or log is None:
            return Route(TopicPartition(name or "", index), None, None, error)
        route = Route(partition.topic_partition, partition, log.local.config, error)
        if not log.metadata_file.is_dirty:
            return self.topics.setdefault(key, (name, {}))[1].setdefault(index, route)
        if may_block:  # the first append to a new log syncs its topic id
            return route
        raise TooCostlyError

"""Creates, checks and reads the topic `_schemas`. Every call blocks."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TypeVar, cast

from odradek.client.admin.configs import TOPIC_RESOURCE, describe_configs
from odradek.client.admin.topics import (
    BROKER_DEFAULT,
    NOT_YET,
    create_topic,
    default_replicas,
    described_topics,
    topics_seen,
)
from odradek.client.batches import reading
from odradek.client.errors import CommandError
from odradek.client.fetcher import Fetcher, FetchError, FetchSettings, PartitionGone
from odradek.client.offsets import EARLIEST, LATEST, find_offsets
from odradek.client.placement.machines import machine_count
from odradek.client.routing import is_retriable
from odradek.log.config import MAX_INT64
from odradek.log.records.batch import CONTROL_MASK, TRANSACTIONAL_MASK, Buffer
from odradek.log.records.scan.bulk import VALUES, scans
from odradek.log.records.visibility import is_hidden
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.fetch import PartitionData
from odradek.timer.clock import pause

T = TypeVar("T")
Records = list[tuple[int, bytes | None, bytes | None]]
"""Offset, key and value."""

_UNCOMMITTED, _COMMITTED = 0, 1
_REPLICAS = 3
_FETCH = FetchSettings(_COMMITTED, wait_ms=2_000, partition_bytes=256 * 1024)


class TopicLostError(CommandError):
    """The topic no longer holds the records that were read from it."""


class UnsafePolicyError(CommandError):
    """The topic's cleanup.policy would delete schemas."""


class SchemasTopic:
    """Creates, checks and reads the registry's topic.

    Call `open`, and then `poll` on one thread. The other methods are thread-safe.
    """

    def __init__(self, client: ClusterClient, name: str) -> None:
        self.client = client
        self.partition = TopicPartition(name, 0)
        self.replication_factor: int | None = None
        """What `open` was given."""
        self._topic_id = b""
        self._position = 0
        self._closed = False
        self._fetcher: Fetcher[tuple[Records, int]] = Fetcher(client, client.clock, _FETCH, _committed)

    def open(self, replication_factor: int | None) -> int:
        """Create the topic if it is missing, and return its first offset. Raises CommandError, ApiError, OSError."""
        client, name, self.replication_factor = self.client, self.partition.topic, replication_factor
        known = described_topics(client, client.clock, [name], client.request_timeout_ms).get(name)
        if known is None or known.error is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            self._create()
        found = self._once_known(lambda: client.topic(name, refresh=True))
        if len(found.partitions) != 1:
            raise CommandError(f"{name} has {len(found.partitions)} partitions, and a registry's topic must have one")
        self._topic_id = found.topic_id
        self._once_known(self.check_policy)
        self._position = self._offset(EARLIEST, _UNCOMMITTED, client.failover_timeout_ms)
        self._fetcher.route({}, {name: self._topic_id})
        return self._position

    def _create(self) -> None:
        """Prefers the brokers' default factor, which also counts machines that are down or that start soon after."""
        client, name = self.client, self.partition.topic
        asked = replicas = self.replication_factor or min(_REPLICAS, machine_count(client))
        default, follows_machines = (
            (BROKER_DEFAULT, False) if self.replication_factor else default_replicas(client, name)
        )
        if replicas <= default <= _REPLICAS:
            asked, replicas = BROKER_DEFAULT, default
        configs = {"cleanup.policy": "compact", "unclean.leader.election.enable": "false"}
        if replicas > 2:
            configs["min.insync.replicas"] = str(replicas // 2 + 1)
        elif not follows_machines:  # otherwise it is 1 now, and rises with a third replica
            configs["min.insync.replicas"] = "1"
        create_topic(client, name, 1, asked, configs.items(), exist_ok=True)

    def close(self) -> None:
        """End the retries of calls on other threads, for which the process would wait at its exit."""
        self._closed = True

    def check_identity(self) -> None:
        """Check that the topic has not been deleted and created again. Raises TopicLostError if it has.

        Only the leader is asked: it has the records, and any other broker may hang without harm to the topic.
        """
        name = self.partition.topic
        found = topics_seen(partial(self.client.call_leader, name, 0), [name])[name]
        if found.error:
            raise ApiError(found.error, name)
        if found.topic_id != self._topic_id:
            raise self._lost("was deleted and created again")

    def check_policy(self, timeout_ms: int | None = None) -> None:
        """Check that the topic is only compacted. Raises UnsafePolicyError, ApiError and OSError."""
        name = self.partition.topic
        (result,) = describe_configs(self.client, TOPIC_RESOURCE, [name], ["cleanup.policy"], timeout_ms)
        if result.error_code:
            raise ApiError(ErrorCode.of(result.error_code), f"the configs of {name}")
        policy = str(next(each.value for each in result.configs if each.name == "cleanup.policy"))
        if {each.strip() for each in policy.split(",")} != {"compact"}:
            raise UnsafePolicyError(
                f"{name} has cleanup.policy={policy}, so retention would delete schemas; set cleanup.policy=compact"
            )

    def committed_end(self, timeout_ms: int) -> int:
        """The last stable offset. Every acknowledged write lies before it. Raises ApiError and OSError."""
        return self._offset(LATEST, _COMMITTED, timeout_ms)

    def high_watermark(self, timeout_ms: int) -> int:
        return self._offset(LATEST, _UNCOMMITTED, timeout_ms)

    def poll(self) -> tuple[Records, int]:
        """The next committed records, possibly none, and the offset after them.

        Raises TopicLostError; after another error the call may be repeated.
        """
        fetcher = self._fetcher
        if fetcher.positions.get(self.partition) != self._position:
            fetcher.assign({self.partition: self._position}, {})
        try:
            parts = next(fetcher.read())
        except FetchError as error:
            if isinstance(error.cause, PartitionGone):
                raise self._lost("was deleted") from error
            fetcher.needs_leaders = True
            raise
        if fetcher.out_of_range:
            raise self._lost(f"no longer has offset {self._position}")
        self._position = parts[-1][1] if parts else self._position
        return [record for records, _ in parts for record in records], self._position

    def _once_known(self, ask: Callable[[], T]) -> T:
        """Repeat a call until the broker knows the topic, or the time is over.

        Brokers hear of a new topic one after the other.
        """
        clock = self.client.clock
        deadline = clock.monotonic_ms() + self.client.request_timeout_ms
        while True:
            try:
                return ask()
            except ApiError as error:
                if error.code not in NOT_YET or clock.monotonic_ms() >= deadline:
                    raise
            pause(clock, self.client.retry_backoff_ms)

    def _offset(self, which: int, isolation_level: int, timeout_ms: int) -> int:
        found, failures = find_offsets(
            self.client,
            self.client.clock,
            {self.partition: which},
            isolation_level,
            should_retry=lambda failure, _, spent: is_retriable(failure) and spent < timeout_ms and not self._closed,
            topics=self.client.known_topics(),
        )
        if failures:
            raise failures[self.partition]
        return found[self.partition]

    def _lost(self, what: str) -> TopicLostError:
        return TopicLostError(f"the topic {self.partition.topic} {what}")


def _committed(
    partition: TopicPartition, data: PartitionData, first: int, _: int | None
) -> tuple[int, tuple[Records, int] | None]:
    """The fetcher's `decode`. Raises CommandError."""
    aborted = sorted((each.first_offset, each.producer_id) for each in data.aborted_transactions or ())
    end, visible, open_ids = first, Records(), set[int]()
    with reading(partition, first):
        for found in scans(cast(Buffer, data.records or b""), range(MAX_INT64), VALUES):
            records = list(zip(found.offsets, found.keys, found.values, strict=True))
            batches = zip(found.last_offsets, found.producer_ids, found.attributes, strict=True)
            for index, (last, producer_id, attributes) in enumerate(batches):
                is_control, is_transactional = bool(attributes & CONTROL_MASK), bool(attributes & TRANSACTIONAL_MASK)
                if not is_hidden(aborted, open_ids, last, producer_id, is_control, is_transactional):
                    visible += records[found.starts[index] : found.starts[index + 1]]
            end = max(end, found.last_offsets[-1] + 1)
    return end, ([each for each in visible if each[0] >= first], end) if end > first else None

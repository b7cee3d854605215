"""What driver and executors ask the cluster, over one client."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING

from odradek.client.admin.topics import NOT_YET, TOPIC_PATIENCE_MS, described_topics, missing_partitions
from odradek.client.offsets import CONSUMER, find_offsets
from odradek.client.routing import Failure, is_retriable, leader_of
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import BrokerAddress, TopicMetadata
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.spark_jobs.connector.kept_clients import clients
from odradek.spark_jobs.connector.offsets.group_offsets import COMMIT_TIMEOUT_MS, GroupCommits, committed_offsets
from odradek.spark_jobs.connector.offsets.resolve import earliest
from odradek.spark_jobs.connector.offsets.sizes import Sample
from odradek.spark_jobs.options.connection import required_bootstrap
from odradek.spark_jobs.options.read import EARLIEST, LATEST, Partition, ReadOptions
from odradek.spark_jobs.workers.contact import Contact
from odradek.timer.clock import Clock, SystemClock, pause

if TYPE_CHECKING:
    from odradek.network.protocol.origin_tags import Origin

# How long offsets are asked for while partitions change their leader, by default.
_MOVE_BACKOFF_MS = 100
_INTERNAL_BY_PATTERN = frozenset({"__consumer_offsets", "__transaction_state"})


class SubscriptionError(Exception):
    """A subscribed topic or assigned partition does not exist."""


class DataLossError(Exception):
    """Records that the query should read are gone and failOnDataLoss is true."""


def open_client(options: ReadOptions, request_timeout_ms: int | None = None) -> ClusterClient:
    """A client for the query's cluster; close it or use it as a context manager."""
    settings = options.client
    if request_timeout_ms is not None:
        settings = dataclasses.replace(
            settings, request_timeout_ms=request_timeout_ms, api_timeout_ms=request_timeout_ms, lookup_attempts=1
        )
    return settings.open(
        options.bootstrap_servers or required_bootstrap({}),
        options.client_id,
        options.security,
        SystemClock(),
        TOPIC_PATIENCE_MS,
        options.receive_buffer_bytes,
    )


class ClusterMetadata:
    """Partitions and offsets for planning. A lookup has the API timeout ``fetchOffset.numRetries`` times."""

    def __init__(self, options: ReadOptions, clock: Clock | None = None, client: ClusterClient | None = None) -> None:
        self._options = options
        self._clock = SystemClock() if clock is None else clock
        self.client = client or open_client(options)
        self._for_group: ClusterClient | None = None
        self._topic_ids: dict[str, bytes] = {}

    def __enter__(self) -> ClusterMetadata:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connections."""
        self.client.close()
        if self._for_group is not None:
            self._for_group.close()

    def partitions(self, options: ReadOptions, *, tolerate_missing: bool = False) -> list[Partition]:
        """Partitions of the subscription, sorted.

        Raises SubscriptionError for a named topic or assigned partition that does not exist, unless
        ``tolerate_missing`` says that it is left out; a pattern that matches nothing is an empty list.
        """
        subscription = options.subscription
        if subscription.pattern is not None:
            known = self._topics(None)
            names = [n for n in known if subscription.matches(n) and n not in _INTERNAL_BY_PATTERN]
        else:
            names = list(subscription.topics or subscription.assignment)
            known = self._named(names, tolerate_missing)
            missing = [n for n in names if n not in known or known[n].error is not ErrorCode.NONE]
            denied = any(n in known and known[n].error not in NOT_YET for n in missing)
            if missing and (denied or not tolerate_missing):
                raise SubscriptionError(
                    ", ".join(f"{n}: {known[n].error.name if n in known else 'unknown'}" for n in missing)
                )
            names = [n for n in names if n not in missing]
        found: list[Partition] = []
        for name in names:
            existing = known[name].partitions
            wanted = subscription.assignment.get(name)
            for partition in existing if wanted is None else wanted:
                if partition not in existing:
                    if tolerate_missing:
                        continue
                    raise SubscriptionError(f"{name} has no partition {partition}; it has {len(existing)} partition(s)")
                found.append((name, partition))
        return sorted(found)

    def _named(self, names: list[str], tolerate_missing: bool) -> dict[str, TopicMetadata]:
        """Topics as brokers know them, asked for again while some are not there yet (unless that is tolerated)."""
        deadline = None
        while True:
            known = self._topics(names)
            deadline = deadline or self._clock.monotonic_ms() + TOPIC_PATIENCE_MS
            waiting = any(name not in known or known[name].error in NOT_YET for name in names)
            if not waiting or tolerate_missing or self._clock.monotonic_ms() >= deadline:
                return known
            pause(self._clock, _MOVE_BACKOFF_MS)

    def _topics(self, names: list[str] | None) -> dict[str, TopicMetadata]:
        topics = described_topics(self.client, self._clock, names, self._options.client.lookup_timeout_ms)
        self._topic_ids.update((name, topic.topic_id) for name, topic in topics.items())
        return topics

    def topic_ids(self, topics: Iterable[str]) -> dict[str, bytes]:
        """The ids in the last response about these topics; brokers before Kafka 2.8 have none."""
        return {name: self._topic_ids[name] for name in topics if self._topic_ids.get(name, ZERO_UUID) != ZERO_UUID}

    def origins(self, topics: Iterable[str], *, is_optional: bool = False) -> dict[str, Origin]:
        """Return the origins of those topics that are copies. Raises ApiError and OSError."""
        from odradek.client.admin.origins import read_origins  # no task needs it

        try:
            return read_origins(self.client, topics, is_optional=is_optional)
        except UnsupportedVersion:  # a service that has no configs to describe
            return {}

    def samples(self, starts: Mapping[Partition, int], fetch_bytes: int) -> dict[Partition, list[Sample]]:
        """Return adjacent samples from each of these offsets on. A partition that cannot be read is left out."""
        from odradek.spark_jobs.connector.sampler import fetch_samples  # no task needs it

        timeout_ms = min(self._options.poll_timeout_ms, self._options.client.request_timeout_ms)
        found, out_of_range = fetch_samples(self.client, self._clock, starts, fetch_bytes, timeout_ms)
        firsts = earliest(self, out_of_range, tolerate_missing=True) if out_of_range else {}
        return found | {each: [Sample(at, 0)] for each, at in firsts.items() if at > starts[each]}

    def missing(self, partitions: Iterable[Partition], topic_ids: Mapping[str, bytes]) -> set[Partition]:
        """Return the partitions that do not exist, or whose topic no longer has the given id.

        That must hold in every response for a few seconds.
        """
        return set(missing_partitions(self._topics, self._clock, map(TopicPartition._make, partitions), topic_ids))

    def leader(self, topic: str, partition: int) -> BrokerAddress | None:
        """The leader as last heard of, None where there is none or it can't be told: a hint for tasks."""
        with contextlib.suppress(OSError, ApiError):
            brokers = self.client.brokers()
            return brokers.get(leader_of({topic: self.client.topic(topic)}, TopicPartition(topic, partition)))
        return None

    def offsets(self, wanted: Mapping[Partition, int]) -> dict[Partition, int]:
        """Offsets for -2 (earliest) and -1 (latest; the last stable offset when reading committed)."""
        assert all(mark in (EARLIEST, LATEST) for mark in wanted.values())
        return self._list_offsets(wanted, committed=self._options.read_committed)

    def log_ends(self, partitions: Iterable[Partition]) -> dict[Partition, int]:
        """High watermarks, whatever the isolation level."""
        return self._list_offsets(dict.fromkeys(partitions, LATEST))

    def offsets_by_timestamp(self, wanted: Mapping[Partition, int]) -> dict[Partition, int | None]:
        """First offset at or after a timestamp (ms), also behind an open transaction; None when there is none."""
        return {partition: None if offset < 0 else offset for partition, offset in self._list_offsets(wanted).items()}

    def epoch_end(self, partition: Partition, epoch: int) -> tuple[int, int]:
        """The leader's last epoch at or below this one and its end offset, or -1 and -1. Raises ApiError, OSError."""
        from odradek.network.protocol.messages import offset_for_leader_epoch as messages

        asked = messages.OffsetForLeaderPartition(partition=partition[1], leader_epoch=epoch)
        request = messages.OffsetForLeaderEpochRequest(
            replica_id=CONSUMER, topics=[messages.OffsetForLeaderTopic(topic=partition[0], partitions=[asked])]
        )
        response = self.client.call_leader(*partition, request)
        found = response.topics[0].partitions[0]
        if found.error_code:
            raise ApiError(ErrorCode.of(found.error_code), f"leader epochs of {TopicPartition(*partition)}")
        return found.leader_epoch, found.end_offset

    def committed(self, partitions: Iterable[Partition]) -> dict[Partition, int]:
        """Offsets of the query's group. Waits while a transaction is about to change them; raises ApiError, OSError."""
        assert self._options.group_id is not None
        started = self._clock.monotonic_ms()
        wanted = list(partitions)
        timeout_ms = self._options.client.api_timeout_ms
        while True:
            try:
                return committed_offsets(self.client, self._options.group_id, wanted)
            except ApiError as error:
                waited_ms = self._clock.monotonic_ms() - started
                if not error.code.retriable or waited_ms >= timeout_ms:
                    raise
                self.client.waits.note(f"the offsets of group {self._options.group_id}", error.code.name, waited_ms)
            pause(self._clock, _MOVE_BACKOFF_MS)

    def group_commits(self) -> GroupCommits | None:
        """Return the committer for the query's group, if it has one. Its own connections give up soon."""
        group = self._options.group_id
        if group is None:
            return None
        self._for_group = open_client(self._options, COMMIT_TIMEOUT_MS)
        return GroupCommits(self._for_group, group, self._clock)

    def _list_offsets(self, wanted: Mapping[Partition, int], *, committed: bool = False) -> dict[Partition, int]:
        """Look up offsets by ListOffsets, with retries. Raises the last ApiError or OSError."""
        options = self._options
        found, failures = find_offsets(
            self.client,
            self._clock,
            {TopicPartition(*partition): mark for partition, mark in wanted.items()},
            int(committed),
            should_retry=self._should_retry,
            topics=self.client.known_topics(),
            # A new connection and the request may each take the request timeout.
            longest_timeout_ms=min(2 * options.client.request_timeout_ms, options.client.api_timeout_ms),
            backoff_ms=max(options.fetch_retry_interval_ms, _MOVE_BACKOFF_MS),
        )
        if failures:
            raise failures.popitem()[1]
        return {partition: found[TopicPartition(*partition)] for partition in wanted}

    def _should_retry(self, failure: Failure, retries: int, elapsed_ms: int) -> bool:
        options = self._options
        if isinstance(failure, OSError):
            if Contact(options.bootstrap_servers).is_set():
                return elapsed_ms < options.client.lookup_timeout_ms
            return retries < options.fetch_retries
        return retries < options.fetch_retries or elapsed_ms < _patience(failure, options.client.lookup_timeout_ms)


@contextlib.contextmanager
def metadata_of_task(options: ReadOptions) -> Iterator[ClusterMetadata]:
    """Yield a task's `ClusterMetadata`, over the connections that this worker keeps between its tasks."""
    access = options.bootstrap_servers or required_bootstrap({}), options.client_id, options.security
    with clients.borrowed(options.client, *access, TOPIC_PATIENCE_MS, options.receive_buffer_bytes) as client:
        yield ClusterMetadata(options, client=client)


def _patience(failure: Failure, timeout_ms: int) -> int:
    """How long a failure is borne, in ms."""
    if isinstance(failure, ApiError) and failure.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        return TOPIC_PATIENCE_MS
    return timeout_ms if is_retriable(failure) else 0


def data_loss_reporter(options: ReadOptions, warn: Callable[[str], None]) -> Callable[[str], None]:
    """What to do when records are gone: fail or warn, as failOnDataLoss says."""

    def report(what: str) -> None:
        if options.fail_on_data_loss:
            raise DataLossError(f"{what}; set failOnDataLoss to false to skip the missing records")
        warn(f"{what}; continuing because failOnDataLoss is false")

    return report

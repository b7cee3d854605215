"""The `Persister` of a broker: calls the local share coordinator directly, and others with batched requests.

Operations for a broker queue up while a request to it is in progress, and then share a request per API and group.
"""

from __future__ import annotations

import logging
import threading
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Any

from odradek.broker.coordinators.share import wire
from odradek.broker.coordinators.share.cluster import Cluster
from odradek.broker.coordinators.share.keys import state_partition
from odradek.broker.coordinators.share.outbox import Job, MakeSenders, Outbox, Transport
from odradek.broker.coordinators.share.persister import (
    Done,
    Persister,
    ShareKey,
    StateChange,
    StateSummary,
    StoredState,
)
from odradek.controller.topic_names import SHARE_TOPIC
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.clock import Clock
from odradek.timer.lasting import Lasting
from odradek.timer.news import AGAIN_MS, News
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.coordinators.share.routing_persister")

MAX_PARTITIONS_PER_REQUEST = 500

_RETRIABLE = frozenset(
    {ErrorCode.COORDINATOR_NOT_AVAILABLE, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, ErrorCode.NOT_COORDINATOR}
)


class _Operation(Job):
    __slots__ = ("api", "arguments", "key")

    def __init__(
        self, api: wire.StateApi, key: ShareKey, arguments: tuple[Any, ...], on_done: Callable[[Any], None]
    ) -> None:
        super().__init__(on_done)
        self.api = api
        self.key = key
        self.arguments = arguments


class RoutingPersister:
    """A `Persister` that routes each operation to the key's share coordinator, on this broker or another."""

    def __init__(
        self,
        broker_id: int,
        local: Persister,
        cluster: Cluster,
        transport: Transport,
        make_senders: MakeSenders,
        scheduler: Scheduler,
        clock: Clock,
    ) -> None:
        self._broker_id = broker_id
        self._local = local
        self._cluster = cluster
        self._transport = transport
        self._scheduler = scheduler
        self._outbox: Outbox[_Operation] = Outbox(self._attempt, self._deliver, make_senders, scheduler, clock)
        self._topic_lookup = threading.Lock()
        """Held from when a lookup of the state topic is scheduled until it ends."""
        self._failures = News(clock)
        self._unreachable = Lasting[int](clock.monotonic_ms, again_ms=AGAIN_MS)

    def initialize(self, key: ShareKey, state_epoch: int, start_offset: int, on_done: Done) -> None:
        self._attempt(_Operation(wire.INITIALIZE, key, (state_epoch, start_offset), on_done))

    def read(self, key: ShareKey, leader_epoch: int, on_done: Callable[[StoredState | ApiError], None]) -> None:
        self._attempt(_Operation(wire.READ, key, (leader_epoch,), on_done))

    def write(self, key: ShareKey, change: StateChange, on_done: Done) -> None:
        self._attempt(_Operation(wire.WRITE, key, (change,), on_done))

    def summarize(self, key: ShareKey, on_done: Callable[[StateSummary | ApiError], None]) -> None:
        self._attempt(_Operation(wire.SUMMARIZE, key, (), on_done))

    def delete(self, key: ShareKey, on_done: Done) -> None:
        self._attempt(_Operation(wire.DELETE, key, (), on_done))

    def shutdown(self) -> None:
        """Stop the threads, and fail the operations that wait."""
        self._outbox.shutdown()

    def _attempt(self, operation: _Operation) -> None:
        key, count = operation.key, self._cluster.state_partitions
        coordinator = None if count is None else self._cluster.coordinator_of(state_partition(key, count))
        if coordinator == self._broker_id:
            getattr(self._local, operation.api.method)(key, *operation.arguments, partial(self._settle, operation))
        elif coordinator is not None:
            self._outbox.send(coordinator, operation)
        else:
            if self._topic_lookup.acquire(blocking=False):
                self._scheduler.schedule_once("share-state-topic", self._ensure_topic)
            message = f"{SHARE_TOPIC} does not exist yet, or its partition has no leader."
            self._settle(operation, ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, message))

    def _ensure_topic(self) -> None:
        try:
            self._cluster.ensure_state_topic()
        except Exception as error:
            if self._failures.is_new(SHARE_TOPIC):
                logger.warning("could not look up %s: %r", SHARE_TOPIC, error)
        finally:
            self._topic_lookup.release()

    def _settle(self, operation: _Operation, outcome: object) -> None:
        if isinstance(outcome, ApiError) and self._is_retriable(operation.key, outcome.code):
            self._outbox.retry(operation, outcome)
        else:
            operation.finish(outcome)

    def _is_retriable(self, key: ShareKey, code: ErrorCode) -> bool:
        if code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:  # the coordinator's metadata may be behind this broker's
            return self._cluster.has_partition(key)
        return code in _RETRIABLE

    def _deliver(self, broker_id: int, operations: list[_Operation]) -> None:
        failure: ApiError | None = None
        for batch in _batches(operations):
            outcomes: dict[ShareKey, object] = {}
            if failure is None:  # after a failure the rest is routed again, rather than waiting for the same broker
                try:
                    outcomes = self._exchange(broker_id, batch)
                    self._unreachable.end(broker_id)
                except Exception as error:
                    message = f"The request to the share coordinator on broker {broker_id} failed: {error}"
                    failure = ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, message)
                    if self._unreachable.is_new(broker_id):
                        logger.warning("%s", message, exc_info=not isinstance(error, OSError))
            for operation in batch:
                if operation.key in outcomes:
                    self._settle(operation, outcomes[operation.key])
                else:
                    omitted = "The share coordinator's response omits the partition."
                    self._settle(operation, failure or ApiError(ErrorCode.UNKNOWN_SERVER_ERROR, omitted))

    def _exchange(self, broker_id: int, batch: list[_Operation]) -> dict[ShareKey, object]:
        api, group_id = batch[0].api, batch[0].key.group_id
        by_topic: dict[bytes, list[Any]] = {}
        for operation in batch:
            fields = api.encode_arguments(*operation.arguments)
            data = api.request_partition(partition=operation.key.partition, **fields)
            by_topic.setdefault(operation.key.topic_id, []).append(data)
        topics = [api.request_topic(topic_id=topic_id, partitions=data) for topic_id, data in by_topic.items()]
        response = self._transport(broker_id, api.request(group_id=group_id, topics=topics), api.version)
        return {
            ShareKey(group_id, topic.topic_id, result.partition): (
                ApiError(ErrorCode.of(result.error_code), result.error_message)
                if result.error_code
                else api.decode_result(result)
            )
            for topic in response.results
            for result in topic.partitions
        }


def _batches(operations: list[_Operation]) -> list[list[_Operation]]:
    """Group operations into requests. A request has a key at most once, and a key's operations stay in order."""
    seen: Counter[ShareKey] = Counter()
    groups: dict[tuple[int, str, str], list[_Operation]] = {}
    for operation in operations:
        key = operation.key
        groups.setdefault((seen[key], operation.api.method, key.group_id), []).append(operation)
        seen[key] += 1
    return [
        group[start : start + MAX_PARTITIONS_PER_REQUEST]
        for _, group in sorted(groups.items(), key=lambda item: item[0][0])
        for start in range(0, len(group), MAX_PARTITIONS_PER_REQUEST)
    ]

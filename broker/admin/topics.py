"""Creating, growing and deleting topics: the checks, the znodes, and the wait for the metadata to show it.

The controller reacts to the znodes. Any broker may create a topic on its own account (auto-creation); the API handlers
run only on the active controller.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache, partial
from typing import TYPE_CHECKING, Protocol, TypeVar

from odradek.broker.admin.creation import DEFAULT, Creation, portions_of
from odradek.broker.admin.default_replication import DefaultReplication
from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.broker.cluster.zookeeper_errors import client_error_of
from odradek.broker.config.kafka4 import never
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.config.topic_config import validate_topic_overrides
from odradek.controller.zk.read_ahead import in_portions
from odradek.controller.zk.session import ZkError
from odradek.controller.zk.znodes import paths
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.create_partitions import CreatePartitionsTopic, CreatePartitionsTopicResult
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreatableTopicResult
from odradek.timer.backoff import Backoff
from odradek.timer.clock import Clock
from odradek.timer.purgatory import DelayedOperation, Purgatory
from odradek.timer.scheduler import Scheduler

if TYPE_CHECKING:
    from odradek.broker.config.kafka_config import KafkaConfig
    from odradek.controller.topics.admin import AdminZkClient

logger = logging.getLogger("broker.admin.topics")

_BACKOFF_MS = Backoff(10, 250)
_WAITING_SHARE = 0.8
"""The part of a request's timeout that may be spent waiting. A client's own timeout is often the same, and it should
still receive the reason if an unresponsive broker blocks the deletion."""

_Results = dict[str, CreatableTopicResult]

Charge = Callable[[int], None]
"""Told how many partitions are made or deleted, before they are. May raise THROTTLING_QUOTA_EXCEEDED."""


class HasError(Protocol):
    error_code: int


ResultT = TypeVar("ResultT", bound=HasError)


class _Awaited:
    """Tells whether a delayed operation still waits for any of its topics.

    An operation is tried for each topic of an update, so it first looks at one topic that it has waited for.
    """

    def __init__(self) -> None:
        self._last: list[str] = []

    def is_any(self, waiting: Callable[[Iterable[str]], list[str]], topics: Iterable[str]) -> bool:
        self._last = waiting(self._last) or waiting(topics)[-1:]
        return bool(self._last)


class DelayedCreatePartitions(DelayedOperation):
    """Complete when every partition of every topic that was created or grown without error has a leader.

    Topics still waiting at the timeout answer REQUEST_TIMED_OUT although their creation goes on.
    """

    def __init__(
        self,
        timeout_ms: int,
        results: Mapping[str, ResultT],
        partitions: Mapping[str, int],
        metadata_cache: MetadataCache,
        callback: Callable[[], None],
    ) -> None:
        """Wait until each topic has the number of `partitions` given for it. Topics with an error are left out."""
        super().__init__(timeout_ms)
        self._results = results
        self._partitions = partitions
        self._metadata_cache = metadata_cache
        self._callback = callback
        self._awaited = _Awaited()

    def _waiting(self, topics: Iterable[str]) -> list[str]:
        snapshot = self._metadata_cache.snapshot
        waiting = []
        for topic in topics:
            if self._results[topic].error_code == ErrorCode.NONE:
                known = snapshot.topics.get(topic, {})
                states = (known.get(index) for index in range(self._partitions[topic]))
                if any(state is None or state.leader == -1 for state in states):
                    waiting.append(topic)
        return waiting

    def try_complete(self) -> bool:
        return False if self._awaited.is_any(self._waiting, self._results) else self.force_complete()

    def on_complete(self) -> None:
        for topic in self._waiting(self._results):
            self._results[topic].error_code = ErrorCode.REQUEST_TIMED_OUT
        self._callback()


class DelayedDeleteTopics(DelayedOperation):
    """Complete when no topic that was deleted without error is in the metadata any more."""

    def __init__(
        self,
        timeout_ms: int,
        results: dict[str, ErrorCode],
        metadata_cache: MetadataCache,
        callback: Callable[[], None],
    ) -> None:
        super().__init__(timeout_ms)
        self._results = results
        self._metadata_cache = metadata_cache
        self._callback = callback
        self._awaited = _Awaited()

    def _waiting(self, topics: Iterable[str]) -> list[str]:
        known = self._metadata_cache.snapshot.topics
        return [topic for topic in topics if self._results[topic] is ErrorCode.NONE and topic in known]

    def try_complete(self) -> bool:
        return False if self._awaited.is_any(self._waiting, self._results) else self.force_complete()

    def on_complete(self) -> None:
        for topic in self._waiting(self._results):
            self._results[topic] = ErrorCode.REQUEST_TIMED_OUT
        self._callback()


class CreationRetries:
    """Repeats, on the scheduler, the creation of topics whose names are still taken by topics that are being deleted.

    A topic leaves the metadata when its deletion starts, but its name is free only when every replica has been deleted.
    Each connection has at most one request waiting here.
    """

    def __init__(self, freed_soon: Callable[[Sequence[str]], set[str]], scheduler: Scheduler, clock: Clock) -> None:
        self._freed_soon = freed_soon
        self._scheduler = scheduler
        self._clock = clock

    def run(
        self,
        topics: Sequence[CreatableTopic],
        create: Callable[[Sequence[CreatableTopic]], _Results],
        timeout_ms: int,
        on_done: Callable[[_Results, int], None],
    ) -> None:
        """Call `on_done` with the last result of each topic and the rest of the timeout."""
        started_ms = self._clock.monotonic_ms()
        results: _Results = {}

        def attempt(pending: Sequence[CreatableTopic], backoff_ms: int) -> None:
            results.update(create(pending))
            waited_ms = int(self._clock.monotonic_ms() - started_ms)
            has_time = waited_ms + backoff_ms <= timeout_ms * _WAITING_SHARE
            if has_time and (blocked := self._blocked(pending, results)):
                retry = partial(attempt, blocked, _BACKOFF_MS.following(backoff_ms))
                self._scheduler.schedule_once("topic creation", retry, backoff_ms)
            else:
                on_done(results, timeout_ms - waited_ms)

        attempt(topics, _BACKOFF_MS.first)

    def _blocked(self, topics: Sequence[CreatableTopic], results: _Results) -> list[CreatableTopic]:
        taken = [each.name for each in topics if results[each.name].error_code == ErrorCode.TOPIC_ALREADY_EXISTS]
        try:
            freed = self._freed_soon(taken)
        except ZkError as error:
            logger.info("cannot check whether topics are being deleted: %s", error)
            return []
        return [each for each in topics if each.name in freed]


def _failure(error: Exception, action: str) -> tuple[ErrorCode, str | None]:
    """The code and the text for the response. An error that nobody has foreseen is logged."""
    # The controller's term ends with its session, and clients can take REQUEST_TIMED_OUT here for success.
    code, message = client_error_of(error, if_expired=ErrorCode.NOT_CONTROLLER)
    if code is ErrorCode.UNKNOWN_SERVER_ERROR:
        logger.error("%s failed", action, exc_info=error)
    return code, message


def free(count: int) -> None:
    """Charge nothing: the `Charge` of a caller without a quota."""


def _ignore(results: object) -> None:
    """The `on_stored` of a caller that only wants the response."""


def validator(
    config: KafkaConfig, has_kafka4: Callable[[], bool] = never, has_tiering: Callable[[], bool] = never
) -> Callable[[Mapping[str, str]], None]:
    """`validate_topic_overrides` in the form `AdminZkClient` wants: failures are INVALID_CONFIG."""

    def validate(overrides: Mapping[str, str]) -> None:
        try:
            validate_topic_overrides(overrides, config, has_kafka4=has_kafka4(), has_tiering=has_tiering())
        except ConfigError as error:
            raise ApiError(ErrorCode.INVALID_CONFIG, str(error)) from None

    return validate


class TopicAdmin:
    """Creates, grows and deletes topics. Its methods may wait for ZooKeeper; call them from a handler thread.

    Their `on_stored` gets the results of each portion as soon as ZooKeeper has responded, before the controller acts.
    """

    def __init__(
        self,
        config: KafkaConfig,
        zk_admin: AdminZkClient,
        metadata_cache: MetadataCache,
        purgatory: Purgatory[DelayedOperation],
        *,
        retries: CreationRetries | None = None,
    ) -> None:
        """Build the admin. With `retries`, `create` waits for the deletion of an earlier topic of the same name."""
        self._retries = retries
        self._config = config
        self._zk_admin = zk_admin
        self._metadata_cache = metadata_cache
        self._purgatory = purgatory
        self.defaults = DefaultReplication(config, zk_admin, metadata_cache)

    @property
    def purgatory(self) -> Purgatory[DelayedOperation]:
        """Where those wait who asked for a topic."""
        return self._purgatory

    def check_waiting(self, topics: set[str]) -> None:
        """Try to complete the operations that wait for these topics, whose metadata has changed."""
        for topic in topics:
            self._purgatory.check_and_complete(topic)

    def shutdown(self) -> None:
        self._purgatory.shutdown()

    # ------------------------------------------------------------------ create

    def create(
        self,
        topics: Sequence[CreatableTopic],
        timeout_ms: int,
        validate_only: bool,
        respond: Callable[[_Results], None],
        charge: Charge = free,
        on_stored: Callable[[_Results], None] = _ignore,
    ) -> None:
        """Create topics; `respond` is called when all of them have leaders, or at the timeout.

        The `configs` of a result are the defaults that depend on the topic's replicas.
        """
        create_all = partial(self._create_all, validate_only=validate_only, charge=charge, on_stored=on_stored)

        def await_leaders(results: _Results, left_ms: int) -> None:
            good = {name: each.num_partitions for name, each in results.items() if each.error_code == ErrorCode.NONE}
            self._respond_with_leaders(results, {} if validate_only else good, left_ms, partial(respond, results))

        if self._retries is None:
            await_leaders(create_all(topics), timeout_ms)
        else:
            self._retries.run(topics, create_all, timeout_ms, await_leaders)

    def _respond_with_leaders(
        self, results: Mapping[str, HasError], counts: dict[str, int], timeout_ms: int, respond: Callable[[], None]
    ) -> None:
        """Respond when each topic of `counts` has leaders for that many partitions, or at the timeout."""
        if counts and timeout_ms > 0:
            operation = DelayedCreatePartitions(timeout_ms, results, counts, self._metadata_cache, respond)
            self._purgatory.try_complete_else_watch(operation, list(counts))
            return
        for name in counts:
            results[name].error_code = ErrorCode.REQUEST_TIMED_OUT
        respond()

    def _create_all(
        self,
        topics: Sequence[CreatableTopic],
        validate_only: bool,
        charge: Charge,
        on_stored: Callable[[_Results], None],
    ) -> _Results:
        results: _Results = {}
        for portion in portions_of(topics):
            creation = self._creation(charge)
            for name, outcome in creation.run(portion, validate_only=validate_only).items():
                if isinstance(outcome, Exception):
                    code, message = _failure(outcome, f"creating topic {name}")
                    outcome = CreatableTopicResult(name=name, error_code=code, error_message=message, configs=[])
                results[name] = outcome
            on_stored({each.name: results[each.name] for each in portion})
        return results

    def create_topic(
        self,
        name: str,
        num_partitions: int = DEFAULT,
        replication_factor: int = DEFAULT,
        configs: Mapping[str, str | None] | None = None,
        *,
        charge: Charge = free,
    ) -> None:
        """Check everything, then write the topic. Raises `ApiError`."""
        entries = [CreatableTopicConfig(name=key, value=value) for key, value in (configs or {}).items()]
        topic = CreatableTopic(
            name=name, num_partitions=num_partitions, replication_factor=replication_factor, configs=entries
        )
        if isinstance(outcome := self._creation(charge).run([topic])[name], Exception):
            raise outcome

    def _creation(self, charge: Charge) -> Creation:
        return Creation(self._config, self._zk_admin, self._metadata_cache, self.defaults, charge)

    def is_to_stay(self, name: str) -> bool:
        """Whether ZooKeeper confirms that the topic exists and is not marked for deletion."""
        try:
            return not self._zk_admin.is_deleted(name)
        except ZkError:
            return False

    # ------------------------------------------------------------------ grow

    def create_partitions(
        self,
        topics: Sequence[CreatePartitionsTopic],
        timeout_ms: int,
        validate_only: bool,
        respond: Callable[[dict[str, CreatePartitionsTopicResult]], None],
        charge: Charge = free,
        on_stored: Callable[[dict[str, CreatePartitionsTopicResult]], None] = _ignore,
    ) -> None:
        """Add partitions to topics; `respond` is called when they have leaders, or at the timeout."""
        brokers = {broker.id: broker.rack for broker in self._metadata_cache.snapshot.brokers.values()}
        results: dict[str, CreatePartitionsTopicResult] = {}
        counts: dict[str, int] = {}
        absent = cache(partial(self.defaults.absent, brokers))
        for portion in in_portions(topics):
            # A version does not show that a topic has been recreated, so each is read just before its write.
            admin = self._zk_admin.reading_ahead(paths.topic(each.name) for each in portion if validate_only)
            for topic in portion:
                result = results[topic.name] = CreatePartitionsTopicResult(name=topic.name)
                assignments = None if topic.assignments is None else [each.broker_ids for each in topic.assignments]
                try:
                    add = partial(admin.add_partitions, topic.name, topic.count, brokers, assignments, absent=absent())
                    if charge is not free and not validate_only:
                        charge(len(add(validate_only=True)))
                    add(validate_only=validate_only)
                except Exception as error:
                    result.error_code, result.error_message = _failure(error, f"adding partitions to {topic.name}")
                else:
                    counts[topic.name] = topic.count
                on_stored({topic.name: result})
        self._respond_with_leaders(results, {} if validate_only else counts, timeout_ms, partial(respond, results))

    # ------------------------------------------------------------------ delete

    def delete(
        self,
        topics: Sequence[str],
        timeout_ms: int,
        respond: Callable[[dict[str, ErrorCode]], None],
        charge: Charge = free,
        on_stored: Callable[[dict[str, ErrorCode]], None] = _ignore,
    ) -> None:
        """Mark topics for deletion; `respond` is called when they are gone from the metadata, or at the timeout."""
        results = dict.fromkeys(topics, ErrorCode.NONE)
        for portion in in_portions(topics):
            for name, error in self._delete_portion(portion, charge).items():
                results[name] = _failure(error, f"deleting topic {name}")[0]
            on_stored({name: results[name] for name in portion})
        good = [name for name, error in results.items() if error is ErrorCode.NONE]
        if good and timeout_ms > 0:
            operation = DelayedDeleteTopics(timeout_ms, results, self._metadata_cache, lambda: respond(results))
            self._purgatory.try_complete_else_watch(operation, good)
            return
        results.update(dict.fromkeys(good, ErrorCode.REQUEST_TIMED_OUT))
        respond(results)

    def _delete_portion(self, topics: Sequence[str], charge: Charge) -> dict[str, Exception]:
        errors: dict[str, Exception] = {}
        for name in topics:
            try:
                charge(len(self._metadata_cache.snapshot.topics.get(name, ())))
            except Exception as error:
                errors[name] = error
        return errors | self._zk_admin.delete_topics([name for name in topics if name not in errors])

"""Creates, grows and deletes topics, and detects those that were deleted or recreated."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import ClusterMetadata, TopicMetadata
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.message import Request
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.reporting.plurals import counted
from odradek.timer.clock import Clock, pause

if TYPE_CHECKING:
    from odradek.network.protocol.messages.create_topics import CreatableTopic, CreatableTopicResult

REGISTRY_TOPICS = ("_schemas", "_schemas-highest-ids")
"""A schema registry creates these itself."""
BROKER_DEFAULT = -1
_UNSET = 5  # the source DEFAULT_CONFIG
TOPIC_PATIENCE_MS = 5_000
"""How long brokers may lag behind the controller in what they know of a topic."""
NOT_YET = frozenset({ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.LEADER_NOT_AVAILABLE})
"""The errors of a topic that was created a moment ago."""
_BACKOFF_MS = 100
_QUOTA_PATIENCE_MS = 600_000
"""The longest wait for `controller_mutation_rate` to admit one more topic."""


def create_topic(
    client: ClusterClient,
    name: str,
    partitions: int = BROKER_DEFAULT,
    replication_factor: int = BROKER_DEFAULT,
    configs: Iterable[tuple[str, str]] = (),
    *,
    replicas: Sequence[list[int]] = (),
    exist_ok: bool = False,
    timeout_ms: int = 30_000,
) -> bool:
    """Return whether the topic is new. `replicas` has the brokers of each partition, in place of the two counts.

    Raises ApiError with the controller's message.
    """
    topic = new_topic(name, partitions, replication_factor, configs, replicas)
    ((number, message),) = create_topics(client, [topic], timeout_ms)
    code = ErrorCode.of(number)
    if code and not (exist_ok and code is ErrorCode.TOPIC_ALREADY_EXISTS):
        raise ApiError(code, f"{code.message} {name}" if code is ErrorCode.TOPIC_AUTHORIZATION_FAILED else message)
    return not code


def new_topic(
    name: str,
    partitions: int,
    replication_factor: int,
    configs: Iterable[tuple[str, str]] = (),
    replicas: Sequence[list[int]] = (),
) -> CreatableTopic:
    """A topic for `create_topics`, with the arguments of `create_topic`."""
    # Only here: producers and consumers import this module too, and a message class is slow to build.
    from odradek.network.protocol.messages import create_topics as messages

    return messages.CreatableTopic(
        name=name,
        num_partitions=partitions,
        replication_factor=replication_factor,
        assignments=[
            messages.CreatableReplicaAssignment(partition_index=number, broker_ids=brokers)
            for number, brokers in enumerate(replicas)
        ],
        configs=[messages.CreatableTopicConfig(name=key, value=value) for key, value in configs],
    )


def create_topics(
    client: ClusterClient, topics: list[CreatableTopic], timeout_ms: int = 30_000, *, validate_only: bool = False
) -> list[tuple[int, str | None]]:
    """Create topics, and return the error code and message of each, in order."""
    from odradek.network.protocol.messages.create_topics import CreateTopicsRequest

    by_name = {each.name: each for each in topics}

    def request(names: list[str]) -> Request:
        return CreateTopicsRequest(
            topics=[by_name[it] for it in names], timeout_ms=timeout_ms, validate_only=validate_only
        )

    return _within_quota(client, [each.name for each in topics], request, lambda response: response.topics)


def try_topics(client: ClusterClient, topics: list[CreatableTopic]) -> list[CreatableTopicResult]:
    """Ask what creating these topics would give, with their errors and configs. Nothing is created."""
    from odradek.network.protocol.messages.create_topics import CreateTopicsRequest

    return list(client.call_controller(CreateTopicsRequest(topics=topics, validate_only=True)).topics)


def add_partitions(client: ClusterClient, name: str, count: int, timeout_ms: int = 30_000) -> None:
    """Grow a topic to `count` partitions. Raises ApiError with the controller's message, even if it has as many."""
    ((code, message),) = grow_topics(client, {name: count}, timeout_ms)
    if code:
        raise ApiError(ErrorCode.of(code), message)


def grow_topics(
    client: ClusterClient,
    counts: Mapping[str, int],
    timeout_ms: int = 30_000,
    *,
    validate_only: bool = False,
    patience_ms: int = _QUOTA_PATIENCE_MS,
) -> list[tuple[int, str | None]]:
    """Grow topics to these numbers of partitions, and return the error code and message of each, in order."""
    from odradek.network.protocol.messages import create_partitions as messages

    def request(names: list[str]) -> Request:
        grown = [messages.CreatePartitionsTopic(name=name, count=counts[name], assignments=None) for name in names]
        return messages.CreatePartitionsRequest(topics=grown, timeout_ms=timeout_ms, validate_only=validate_only)

    return _within_quota(client, list(counts), request, lambda response: response.results, patience_ms)


def delete_topics(
    client: ClusterClient, names: list[str], timeout_ms: int = 30_000, *, patience_ms: int = _QUOTA_PATIENCE_MS
) -> list[tuple[int, str | None]]:
    """Delete topics, and return the error code and message of each, in order."""
    from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest

    def request(some: list[str]) -> Request:
        return DeleteTopicsRequest(topic_names=some, timeout_ms=timeout_ms)

    # Version 6 lists the topics in another field.
    return _within_quota(client, names, request, lambda response: response.responses, patience_ms, max_version=5)


def _within_quota(
    client: ClusterClient,
    names: list[str],
    request: Callable[[list[str]], Request],
    results_of: Callable[[Any], Iterable[Any]],
    patience_ms: int = _QUOTA_PATIENCE_MS,
    max_version: int | None = None,
) -> list[tuple[int, str | None]]:
    """Send a request for these topics, and later again for only those that the quota of mutations has refused."""
    results: dict[str, tuple[int, str | None]] = {}
    pending, clock = list(dict.fromkeys(names)), client.clock
    started_ms = admitted_ms = clock.monotonic_ms()
    while pending:
        response = client.call_controller(request(pending), max_version=max_version, repeats_throttled=False)
        results.update((each.name, (each.error_code, each.error_message)) for each in results_of(response))
        refused = [name for name in pending if results[name][0] == ErrorCode.THROTTLING_QUOTA_EXCEEDED]
        now, wait_ms = clock.monotonic_ms(), max(response.throttle_time_ms, _BACKOFF_MS)
        admitted_ms = now if refused != pending else admitted_ms
        pending = refused if now + wait_ms - admitted_ms <= patience_ms else []
        while pending and (left_ms := now + wait_ms - clock.monotonic_ms()) > 0:
            reason = f"{counted(len(pending), 'topic')} to go"
            client.waits.note("the quota controller_mutation_rate", reason, clock.monotonic_ms() - started_ms)
            pause(clock, min(left_ms, 1_000))
    return [results[name] for name in names]


def default_replicas(client: ClusterClient, name: str) -> tuple[int, bool]:
    """The replication factor that the brokers would give a new topic of this name; -1 if they do not tell.

    The second value says whether they are known to leave its `min.insync.replicas` unset.
    """
    (result,) = try_topics(client, [new_topic(name, 1, BROKER_DEFAULT)])
    is_unset = any(it.name == "min.insync.replicas" and it.config_source == _UNSET for it in result.configs or ())
    return BROKER_DEFAULT if result.error_code else int(result.replication_factor), is_unset


def partition_count(client: ClusterClient, clock: Clock, topic: str, timeout_ms: int) -> int:
    """Count the partitions of a topic, which the brokers create if auto.create.topics.enable allows it.

    Raises ApiError if the topic is denied, invalid, or still missing after `timeout_ms`.
    """
    try:
        return len(client.topic(topic).partitions)
    except ApiError as error:
        if error.code not in NOT_YET:
            raise
    deadline = clock.monotonic_ms() + timeout_ms
    request = MetadataRequest(topics=[MetadataRequestTopic(name=topic)], allow_auto_topic_creation=True)
    while code := ErrorCode.of((found := client.call_any(request).topics[0]).error_code):
        if code not in NOT_YET or clock.monotonic_ms() >= deadline:
            raise ApiError(code, topic)
        client.waits.note(f"topic {topic}", code.name, clock.monotonic_ms() - deadline + timeout_ms)
        pause(clock, _BACKOFF_MS)
    return len(found.partitions)


def missing_partitions(
    describe: Callable[[list[str]], Mapping[str, TopicMetadata]],
    clock: Clock,
    partitions: Iterable[TopicPartition],
    topic_ids: Mapping[str, bytes],
    patience_ms: int = TOPIC_PATIENCE_MS,
) -> set[TopicPartition]:
    """The partitions that do not exist, or whose topic has another id, in every response for `patience_ms`."""
    deadline = None
    gone = set(partitions)
    while True:
        known = describe(sorted({topic for topic, _ in gone}))
        deadline = deadline or clock.monotonic_ms() + patience_ms  # an outage does not use up the patience
        gone = {each for each in gone if _is_gone(known.get(each[0]), each[1], topic_ids.get(each[0], ZERO_UUID))}
        if not gone or clock.monotonic_ms() >= deadline:
            return gone
        pause(clock, _BACKOFF_MS)


def topics_seen(call: Callable[[Request], Any], names: Iterable[str] | None) -> dict[str, TopicMetadata]:
    """The metadata of these topics, or of all, according to the broker that `call` reaches. It creates none."""
    asked = None if names is None else [MetadataRequestTopic(name=name) for name in names]
    return ClusterMetadata.of(call(MetadataRequest(topics=asked, allow_auto_topic_creation=False))).topics


def described_topics(
    client: ClusterClient, clock: Clock, names: list[str] | None, timeout_ms: int, lookup_ms: int | None = None
) -> dict[str, TopicMetadata]:
    """Request metadata, and ignore brokers that the controller has not reached yet: they list no brokers or topics.

    Such responses are tolerated for `timeout_ms`. `lookup_ms` replaces the client's own time limit for a response.
    """
    deadline = None
    while not (response := client.metadata(names, lookup_ms)).brokers:
        deadline = deadline or clock.monotonic_ms() + timeout_ms
        if clock.monotonic_ms() >= deadline:
            raise ApiError(ErrorCode.BROKER_NOT_AVAILABLE, "the cluster's metadata lists no brokers")
        client.waits.note("the controller", "no brokers are listed", clock.monotonic_ms() - deadline + timeout_ms)
        pause(clock, _BACKOFF_MS)
    return response.topics


def current_ids(client: ClusterClient, names: Iterable[str]) -> dict[str, bytes | None]:
    """Return the id of each topic, or None if it does not exist. One that the login may not describe is left out."""
    asked = sorted(names)
    listed = described_topics(client, client.clock, asked, client.failover_timeout_ms) if asked else {}
    deleted = (name for name, each in listed.items() if each.error is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    return {name: each.topic_id for name, each in listed.items() if each.partitions} | dict.fromkeys(deleted)


def _is_gone(topic: TopicMetadata | None, partition: int, expected_id: bytes) -> bool:
    if topic is None or topic.error is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        return True
    if topic.error is not ErrorCode.NONE:
        return False  # such as a denied authorization, which the next request reports
    return partition not in topic.partitions or len({topic.topic_id, expected_id} - {ZERO_UUID}) > 1

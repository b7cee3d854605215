"""Reads and changes the origins of topics: which topic each is a copy of, and whether it is being filled or closed."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Final

from odradek.client.errors import CommandError
from odradek.client.offset_request import DEBUGGING_REPLICA, LATEST, ask_broker
from odradek.client.routing import Failure, is_retriable, leader_of
from odradek.client.times import rounded_duration_text
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.describe_configs import DescribeConfigsRequest
from odradek.network.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from odradek.network.protocol.origin_tags import Fate, Filling, Origin, TopicOrigin, TopicOrigins
from odradek.network.protocol.replica_tags import carried, tags_of
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.platform.chance import SystemChance

_TOPICS_PER_REQUEST: Final = 100
_STATES: Final = {Fate.EXISTS: "filling", Fate.DELETED: "orphaned", Fate.RECREATED: "stale"}
_FATES: Final = {Fate.EXISTS: "", Fate.DELETED: "; the source had deleted the topic", Fate.RECREATED: "; it is stale"}
_READ_COMMITTED: Final = 1
_OFFSETS_TIMEOUT_MS: Final = 3_000
_OPTIONAL_TIMEOUT_MS: Final = 10_000


def is_odradek(client: ClusterClient) -> bool:
    """Return whether the brokers are Odradek's, and later than 0.12.0. It takes no rights. Raises OSError."""
    return _ask(client, None, TopicOrigins()) is not None


def read_origins(client: ClusterClient, topics: Iterable[str], *, is_optional: bool = False) -> dict[str, Origin]:
    """Return the origins of those topics that are copies or closed. Other brokers than Odradek's know of none.

    Raises ApiError for a topic that the login may not describe, and OSError. A lookup that `is_optional` also raises
    instead of waiting for ZooKeeper. It makes one short attempt, since each holds a request thread of a 0.14.0 broker.
    """
    found: dict[str, Origin] = {}
    for part in _parts(TopicOrigin(topic=each) for each in topics):
        part.is_optional = is_optional
        broker = SystemChance().choice(list(client.brokers()) or [-1]) if is_optional else None
        answers = _ask(client, broker, part)
        if answers is None:
            break
        for error in _errors(answers).values():
            raise error
        found |= {each.topic: each.to_origin() for each in answers.topics if each.is_copy}
    return found


def refusing_topics(client: ClusterClient, topics: Iterable[str]) -> dict[str, str]:
    """Return a word for the state of each topic that refuses producers. It is empty if the brokers cannot tell now."""
    try:
        found = read_origins(client, topics)
    except (ApiError, OSError):  # they need ZooKeeper for it
        return {}
    return {name: "closed" if it.is_closed else _STATES[it.known_fate] for name, it in found.items() if not it.is_open}


def age_text(origin: Filling, now_ms: int) -> str:
    """Return the words that complete "The copy is ...": its age, and what makes it worse than that."""
    age_ms = max(0, now_ms - origin.complete_ms)
    text = f"{rounded_duration_text(age_ms)} old" if origin.complete_ms else "of unknown age"
    return text + ", and may never have caught up" * (not origin.has_caught_up) + _FATES[origin.fate]


def require_filling(client: ClusterClient, *, all_states: bool = True) -> None:
    """Raise CommandError unless every live broker can take a copy. Brokers of 0.13.0 do not know `all_states`."""
    for broker, answer in _ask_all(client, TopicOrigins()):
        if answer is None:
            raise CommandError(
                f"broker {broker} of the target cannot keep the offsets of a copy: it is Apache Kafka, or Odradek "
                "0.12.0 or earlier; upgrade every broker first"
            )
        if all_states and not answer.can_close:
            raise CommandError(
                f"broker {broker} runs Odradek 0.13.0, which can neither close a topic nor record a copy's gap, losses "
                "or history; upgrade every broker first"
            )


def write_origins(client: ClusterClient, origins: Mapping[str, Origin | None]) -> dict[str, ApiError]:
    """Mark topics as being filled, open or close them, or make them no copies with None. Returns the refusals.

    On return, every live broker obeys the changes, and has finished the appends that began before. Raises like
    `require_filling`, and OSError; some topics may then have changed.
    """
    if not origins:
        return {}
    entries = [TopicOrigin.of(topic, origin) for topic, origin in origins.items()]
    is_recent = any(it.may_lack or it.new_starts or it.earlier or it.successor != ZERO_UUID for it in entries)
    require_filling(client, all_states=is_recent)
    errors: dict[str, ApiError] = {}
    for part in _parts(entries):
        answers = carried(client.call_any(IncrementalAlterConfigsRequest(unknown_tags=tags_of(part))), TopicOrigins)
        if answers is None:
            raise CommandError("the broker that was asked to store the origins of the topics has ignored them")
        refusals = _errors(answers)
        for _, obeyed in _ask_all(client, _order(each.topic for each in part.topics)):
            errors |= _errors(obeyed or TopicOrigins())
        errors |= refusals
    return errors


def write_origin(client: ClusterClient, topic: str, origin: Origin | None) -> None:
    """Change one topic's origin, and raise its refusal."""
    for error in write_origins(client, {topic: origin}).values():
        raise error


def update_copies(
    client: ClusterClient, origin_ids: Mapping[str, bytes], change: Callable[[str, Filling], Filling]
) -> set[str]:
    """Change the origins of the copies that are still being filled from these topics. Returns those that differed."""
    changes = {}
    for name, old in read_origins(client, origin_ids).items():
        if isinstance(old, Filling) and old.topic_id == origin_ids[name] and (new := change(name, old)) != old:
            changes[name] = new
    return changes.keys() - write_origins(client, changes)


def settled_ends(client: ClusterClient, partitions: Iterable[TopicPartition]) -> dict[TopicPartition, int]:
    """Return the ends of those partitions whose leader's log end offset, high watermark and last stable offset agree.

    In a closed topic, such an end is final. This is one attempt, which leaves out a partition whose leader does not
    answer. Raises ApiError for an error that will not pass, and OSError if no broker answers.
    """
    wanted = list(partitions)
    topics = client.metadata({each.topic for each in wanted}).topics
    by_leader: dict[int, list[TopicPartition]] = {}
    for partition in wanted:
        try:
            by_leader.setdefault(leader_of(topics, partition), []).append(partition)
        except ApiError as error:
            _raise_if_final(error)
    ends: dict[TopicPartition, int] = {}
    for leader, led in by_leader.items():
        try:
            ends |= _settled_at(client, leader, led)
        except (OSError, ApiError) as error:
            _raise_if_final(error)
    return ends


def _settled_at(
    client: ClusterClient, leader: int, partitions: Collection[TopicPartition]
) -> dict[TopicPartition, int]:
    """The high watermark lies between the two offsets that are read. The lower one is read first."""
    for part in _parts(TopicOrigin(topic=name) for name in {each.topic for each in partitions}):
        # The leader may have been away when the topics were closed.
        for error in _errors(_ask(client, leader, _order(each.topic for each in part.topics)) or part).values():
            raise error
    latest = dict.fromkeys(partitions, LATEST)
    stable = ask_broker(client, leader, latest, _OFFSETS_TIMEOUT_MS, _READ_COMMITTED)
    written = ask_broker(client, leader, latest, _OFFSETS_TIMEOUT_MS, replica_id=DEBUGGING_REPLICA)
    for failure in (stable.failures | written.failures).values():
        _raise_if_final(failure)
    return {partition: end for partition, end in stable.found.items() if written.found.get(partition) == end}


def _raise_if_final(failure: Failure) -> None:
    if not is_retriable(failure):
        raise failure


def _parts(topics: Iterable[TopicOrigin]) -> Iterator[TopicOrigins]:
    listed = list(topics)
    for first in range(0, len(listed), _TOPICS_PER_REQUEST):
        yield TopicOrigins(topics=listed[first : first + _TOPICS_PER_REQUEST])


def _order(topics: Iterable[str]) -> TopicOrigins:
    """The question that makes a broker obey the stored origins of these topics."""
    return TopicOrigins(topics=[TopicOrigin(topic=each) for each in topics], awaits_appends=True)


def _ask(client: ClusterClient, broker: int | None, question: TopicOrigins) -> TopicOrigins | None:
    request = DescribeConfigsRequest(unknown_tags=tags_of(question))
    if broker is None:
        return carried(client.call_any(request), TopicOrigins)
    timeout_ms = _OPTIONAL_TIMEOUT_MS if question.is_optional else None
    return carried(client.call_broker(broker, request, timeout_ms), TopicOrigins)


def _ask_all(client: ClusterClient, question: TopicOrigins) -> Iterator[tuple[int, TopicOrigins | None]]:
    """Yield each live broker and its answer. One that has left reads the origins when it returns."""
    for broker in sorted(client.metadata([]).brokers):
        try:
            yield broker, _ask(client, broker, question)
        except ApiError as error:
            if error.code is not ErrorCode.BROKER_NOT_AVAILABLE:
                raise


def _errors(answers: TopicOrigins) -> dict[str, ApiError]:
    failed = (each for each in answers.topics if each.error_code)
    return {each.topic: ApiError(ErrorCode.of(each.error_code), each.error_message or each.topic) for each in failed}

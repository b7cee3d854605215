"""Reads and changes the origins of topics: which topic each is a copy of, and whether it is still being filled."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from odradek.client.errors import CommandError
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.message import Struct
from odradek.network.protocol.messages.describe_configs import DescribeConfigsRequest
from odradek.network.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from odradek.network.protocol.origin_tags import Origin, TopicOrigin, TopicOrigins
from odradek.network.protocol.replica_tags import carried, tags_of

__all__ = ["Origin", "is_odradek", "read_origins", "require_filling", "write_origin", "write_origins"]


def is_odradek(client: ClusterClient) -> bool:
    """Return whether the brokers are Odradek's, and later than 0.12.0. It takes no rights. Raises OSError."""
    return _answers(client.call_any(_question(()))) is not None


def read_origins(client: ClusterClient, topics: Iterable[str]) -> dict[str, Origin]:
    """Return the origins of those topics that are copies. Other brokers than Odradek's know of none.

    Raises ApiError for a topic that the login may not describe, and OSError.
    """
    answers = _answers(client.call_any(_question(topics))) or []
    for error in _errors(answers).values():
        raise error
    return {each.topic: origin for each in answers if (origin := each.to_origin()) is not None}


def require_filling(client: ClusterClient, topics: Iterable[str] = ()) -> None:
    """Raise CommandError unless every live broker can take a copy. Each also applies the origins of these topics."""
    question = _question(topics)
    for broker in sorted(client.metadata([]).brokers):
        try:
            answers = _answers(client.call_broker(broker, question))
        except ApiError as error:
            if error.code is ErrorCode.BROKER_NOT_AVAILABLE:  # it reads the origins when it returns
                continue
            raise
        if answers is None:
            raise CommandError(
                f"broker {broker} of the target cannot keep the offsets of a copy: it is Apache Kafka, or Odradek "
                "0.12.0 or earlier; upgrade every broker first"
            )


def write_origins(client: ClusterClient, origins: Mapping[str, Origin | None]) -> dict[str, ApiError]:
    """Mark topics as being filled, open them, or take their marks back with None. Returns the refusals.

    Every live broker obeys the changes on return. Raises like `require_filling`, and OSError.
    """
    if not origins:
        return {}
    wanted = TopicOrigins(topics=[TopicOrigin.of(topic, origin) for topic, origin in origins.items()])
    require_filling(client)
    answers = _answers(client.call_any(IncrementalAlterConfigsRequest(unknown_tags=tags_of(wanted))))
    if answers is None:
        raise CommandError("the broker that was asked to store the origins of the topics has ignored them")
    require_filling(client, origins)
    return _errors(answers)


def write_origin(client: ClusterClient, topic: str, origin: Origin | None) -> None:
    """Change one topic's origin, and raise its refusal."""
    for error in write_origins(client, {topic: origin}).values():
        raise error


def _question(topics: Iterable[str]) -> DescribeConfigsRequest:
    return DescribeConfigsRequest(unknown_tags=tags_of(TopicOrigins(topics=[TopicOrigin(topic=it) for it in topics])))


def _answers(response: Struct) -> list[TopicOrigin] | None:
    found = carried(response, TopicOrigins)
    return None if found is None else found.topics


def _errors(answers: Iterable[TopicOrigin]) -> dict[str, ApiError]:
    failed = (each for each in answers if each.error_code)
    return {each.topic: ApiError(ErrorCode.of(each.error_code), each.error_message or each.topic) for each in failed}

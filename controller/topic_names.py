"""Which topic names are legal, which collide, and which belong to the coordinators or to Kafka Streams."""

from __future__ import annotations

import re
from collections.abc import Iterable

from odradek.network.protocol.errors import ApiError, ErrorCode

OFFSETS_TOPIC = "__consumer_offsets"
TRANSACTION_TOPIC = "__transaction_state"
SHARE_TOPIC = "__share_group_state"
INTERNAL_TOPICS = frozenset({OFFSETS_TOPIC, TRANSACTION_TOPIC, SHARE_TOPIC})
"""Topics that clients can't write to, and that Metadata marks as internal."""

MAX_LENGTH = 249
_LEGAL = re.compile(r"[a-zA-Z0-9._-]+")


def topic_name_fault(name: str) -> str | None:
    """What is wrong with a topic name, `None` if nothing is."""
    if not name:
        return "the empty string is not allowed"
    if name in (".", ".."):
        return f"'{name}' is not allowed"
    if len(name) > MAX_LENGTH:
        return f"the length of '{name}' is longer than the max allowed length {MAX_LENGTH}"
    if _LEGAL.fullmatch(name) is None:
        return f"'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
    return None


def check_topic_name(topic: str) -> None:
    """Raise `ApiError` INVALID_TOPIC_EXCEPTION unless the name is legal."""
    fault = topic_name_fault(topic)
    if fault is not None:
        raise ApiError(ErrorCode.INVALID_TOPIC_EXCEPTION, f"Topic name is invalid: {fault}")


def is_repartition(name: str) -> bool:
    """Return whether Kafka Streams deletes a topic's records as soon as it has processed them."""
    return name.endswith("-repartition")


def can_collide(topic: str) -> bool:
    return "." in topic or "_" in topic


def check_collision(topic: str, existing: Iterable[str]) -> None:
    """Raise if another topic has the same metric name: there `.` and `_` are the same character."""
    if not can_collide(topic):
        return
    unified = topic.replace(".", "_")
    colliding = sorted(name for name in existing if name != topic and name.replace(".", "_") == unified)
    if colliding:
        raise ApiError(
            ErrorCode.INVALID_TOPIC_EXCEPTION,
            f"Topic '{topic}' collides with existing topics: {', '.join(colliding)}",
        )

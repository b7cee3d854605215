"""The appends that are refused whatever their records are."""

from __future__ import annotations

from odradek.broker.internal_topic_names import INTERNAL_TOPICS
from odradek.network.protocol.errors import ErrorCode


def refusal_of(topic: str | None, required_acks: int, internal_topics_allowed: bool) -> ErrorCode | None:
    if not -1 <= required_acks <= 1:
        return ErrorCode.INVALID_REQUIRED_ACKS
    if topic in INTERNAL_TOPICS and not internal_topics_allowed:
        return ErrorCode.INVALID_TOPIC_EXCEPTION
    return None

"""Holds a request whose batches would be lost if this broker refused them just before it learns of their partition."""

from __future__ import annotations

from collections.abc import Hashable
from typing import TYPE_CHECKING

from odradek.broker.requests._holds.topics import holds_for_news, is_known
from odradek.broker.requests._produce.admission import Produce
from odradek.broker.requests._produce.routes import Routes
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.log.records.batch import HEADER_SIZE, MAGIC_OFFSET, RecordBatch
from odradek.network.protocol.errors import ErrorCode

if TYPE_CHECKING:
    from odradek.broker.requests.context import BrokerContext


def holds_for_partitions(broker: BrokerContext, routes: Routes, produce: Produce) -> bool:
    """Whether a request with `failures` is held. Nothing of it has been appended."""
    missing = {
        key: index
        for key, _, _, _, sent in produce.topics
        for index in sent
        if index >= 0 and not is_known(routes.snapshot, key, index)
    }
    unknown = [(key, index) for key, index in missing.items() if _may_come(broker, produce, key)]
    if not unknown or _is_denied(broker, produce):
        return False
    return holds_for_news(broker, produce.request, unknown, _writer_of(produce))


def _writer_of(produce: Produce) -> Hashable:
    """One writer's wait in vain must not cost the next one its first batch, so each waits once by itself.

    Those with `acks=0` count as one, since each failure gives them a new connection.
    """
    if produce.acks == 0:
        return None
    records = next(records for topic in produce.topics for records in topic.sent.values())
    if len(records) >= HEADER_SIZE and records[MAGIC_OFFSET] == 2 and (number := RecordBatch(records).producer_id) >= 0:
        return number
    return produce.request.connection.id


def _may_come(broker: BrokerContext, produce: Produce, topic: str | bytes) -> bool:
    """A deleted id never returns, but a name may.

    A producer with `acks=0` that was connected during the deletion goes on writing until its connection closes. Only
    then does it ask for the topic, which may create it, so a hold would add to its losses.
    """
    deletions, request = broker.holds.deletions, produce.request
    if (deleted_ns := deletions.time_ns(topic, request.received_ns)) is None:
        return True
    if not isinstance(topic, str):
        return False
    return produce.acks != 0 or not deletions.refuse_if_unaware(request, topic, deleted_ns)


def _is_denied(broker: BrokerContext, produce: Produce) -> bool:
    """An unknown topic id has no name to authorize, so its sender must at least be allowed to write some topic."""
    authorizer, connection, name = broker.authorizer, produce.request.connection, produce.transactional_id
    if authorizer.allows_everything:
        return False
    errors = {each.error for each in produce.failures.values()}
    if ErrorCode.TOPIC_AUTHORIZATION_FAILED in errors:
        return True
    if name and not authorizer.authorize(
        connection, Operation.WRITE, ResourceType.TRANSACTIONAL_ID, name, explicit=False
    ):
        return True
    return ErrorCode.UNKNOWN_TOPIC_ID in errors and not authorizer.authorize_any(
        connection, Operation.WRITE, ResourceType.TOPIC
    )

"""The rules for a Produce request that fills topics with copied batches, which name their own offsets."""

from __future__ import annotations

from odradek.broker.replication.results import AppendResult
from odradek.broker.requests.caches.routes import Route, Routes
from odradek.broker.requests.checks.access import may_write
from odradek.broker.requests.checks.origins import FILLING_RIGHTS
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.contract import Budget
from odradek.broker.requests.produce.state import TOPIC_IDS_VERSION, Produce
from odradek.broker.security.authorization import ResourceType
from odradek.log.errors import InvalidRecordError, LogError
from odradek.log.records.batch import Buffer
from odradek.log.records.budget import TooCostlyError
from odradek.log.records.validation.copied import check_copied
from odradek.network.protocol.errors import ErrorCode, error_of
from odradek.network.protocol.origin_tags import FILL_PREFIX


def admit_copy(broker: BrokerContext, routes: Routes, budget: Budget, produce: Produce) -> Produce:
    """Check the request and its batches. Only the pool does, since there may be very many."""
    if not budget.may_block:
        raise TooCostlyError
    produce.acks, has_ids = -1, produce.request.header.api_version >= TOPIC_IDS_VERSION
    for name, topic_id, partitions in produce.sent_topics:
        key = topic_id if has_ids else name
        sent = {routes.find(key, index): records for index, records in dict(partitions).items()}
        produce.topics.append((name, topic_id, list(sent)))
        topic = routes.name_of(key)
        is_allowed = topic is None or all(
            may_write(broker, produce.request, ResourceType.TOPIC, topic, each) for each in FILLING_RIGHTS
        )
        for route, records in sent.items():
            if refusal := route.error if is_allowed else ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                produce.fail(route, AppendResult(refusal))
            else:
                _check_copied(produce, route, records or b"")
    return produce


def _check_copied(produce: Produce, route: Route, records: Buffer) -> None:
    try:
        if len(records) < FILL_PREFIX.size:
            raise InvalidRecordError("the copied batches do not name the offset that they continue")
        (follows,) = FILL_PREFIX.unpack_from(records)
        produce.batches[route] = check_copied(memoryview(records)[FILL_PREFIX.size :], follows)
    except LogError as error:
        produce.fail(route, AppendResult(error_of(error)[0], error_message=str(error)))

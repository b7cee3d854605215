"""What makes and deletes topics in one broker."""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.broker.topics.topic_admin import TopicAdmin, validator
from odradek.controller.zk.admin import AdminZkClient
from odradek.timer.purgatory import DelayedOperation, Purgatory
from odradek.timer.timer import SystemTimer

if TYPE_CHECKING:
    from odradek.broker.requests.context import BrokerContext


def make_zk_admin(context: BrokerContext) -> AdminZkClient:
    """The writer of topics and configs in ZooKeeper."""
    config = context.config
    return AdminZkClient(
        context.zk,
        chance=context.chance,
        use_topic_ids=config.version.uses_topic_ids,
        validate_topic_config=validator(config, context.has_kafka4),
    )


def make_topic_admin(context: BrokerContext) -> TopicAdmin:
    """Needs `context.zk_admin`; the caller shuts it down."""
    config = context.config
    purgatory: Purgatory[DelayedOperation] = Purgatory(
        "topic",
        SystemTimer("topic", context.clock, workers=context.workers),
        broker_id=config.broker_id,
        metrics=context.metrics,
        workers=context.workers,
    )
    return TopicAdmin(config, context.zk_admin, context.metadata_cache, purgatory, context.chance)

"""What makes and deletes topics in one broker."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from odradek.broker.topics.topic_admin import TopicAdmin, _CreationRetries, validator
from odradek.controller.zk.admin import AdminZkClient
from odradek.timer.purgatory import DelayedOperation, Purgatory
from odradek.timer.scheduler import Scheduler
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
        validate_topic_config=validator(config, context.has_kafka4, context.has_tiering),
    )


def make_topic_admin(context: BrokerContext, scheduler: Scheduler | None = None) -> TopicAdmin:
    """Needs `context.zk_admin`; the caller shuts it down. With `scheduler`, a creation waits for a deletion."""
    config = context.config
    purgatory: Purgatory[DelayedOperation] = Purgatory(
        "topic",
        SystemTimer("topic", context.clock, workers=context.workers),
        broker_id=config.broker_id,
        metrics=context.metrics,
        workers=context.workers,
    )
    retries = (
        None if scheduler is None else _CreationRetries(partial(_is_name_freed_soon, context), scheduler, context.clock)
    )
    return TopicAdmin(config, context.zk_admin, context.metadata_cache, purgatory, context.chance, retries=retries)


def _is_name_freed_soon(context: BrokerContext, topic: str) -> bool:
    """Whether the topic is gone or being deleted, unless an offline replica or a reassignment postpones that."""
    controller = context.controller
    if controller is not None and topic in controller.context.topics_ineligible:  # lock-free: one membership test
        return False
    return context.zk_admin.is_deleted(topic)

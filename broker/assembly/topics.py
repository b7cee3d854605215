"""What makes and deletes topics in one broker."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from odradek.broker.admin.topics import CreationRetries, TopicAdmin, validator
from odradek.broker.assembly.purgatories import start_purgatory
from odradek.controller.topics.admin import AdminZkClient, Assignment
from odradek.controller.zk.client import ZkClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.scheduler import Scheduler

if TYPE_CHECKING:
    from odradek.broker.requests.context import BrokerContext


class _LocalAdmin(AdminZkClient):
    """Also refuses a topic that would share its directories with another, as on macOS's usual file system."""

    def __init__(self, log_dirs: Sequence[str], zk: ZkClient, **options: Any) -> None:
        super().__init__(zk, **options)
        self._log_dirs, self._zk = log_dirs, zk
        self.known_case: bool | None = None
        """The result of `ignores_case` at the start. Later a disk may hang, and must not hold up new topics."""

    def ignores_case(self) -> bool:
        if self.known_case is not None:
            return self.known_case
        return any(os.path.exists(os.path.join(each, "META.PROPERTIES")) for each in self._log_dirs)

    def validate_new_topic(self, topic: str, assignment: Assignment, config: Mapping[str, str]) -> None:
        super().validate_new_topic(topic, assignment, config)
        if self.ignores_case():
            for other in self._zk.topic_names():
                if other != topic and other.lower() == topic.lower():
                    raise ApiError(
                        ErrorCode.INVALID_TOPIC_EXCEPTION,
                        f"Topic '{topic}' collides with existing topic '{other}': the file system ignores letter case.",
                    )


def make_zk_admin(context: BrokerContext) -> AdminZkClient:
    """The writer of topics and configs in ZooKeeper."""
    config = context.config
    return _LocalAdmin(
        config.log_dirs,
        context.zk,
        chance=context.chance,
        may_share_machines=config.get_bool("odradek.replicas.share.machines"),
        use_topic_ids=config.version.uses_topic_ids,
        validate_topic_config=validator(config, context.has_kafka4, context.has_tiering),
    )


def make_topic_admin(context: BrokerContext, scheduler: Scheduler | None = None) -> TopicAdmin:
    """Needs `context.zk_admin`; the caller shuts it down. With `scheduler`, a creation waits for a deletion."""
    config = context.config
    if isinstance(context.zk_admin, _LocalAdmin):  # the log directories exist by now
        context.zk_admin.known_case = context.zk_admin.ignores_case()
    purgatory = start_purgatory(context, "topic")
    retries = (
        None if scheduler is None else CreationRetries(partial(_is_name_freed_soon, context), scheduler, context.clock)
    )
    return TopicAdmin(config, context.zk_admin, context.metadata_cache, purgatory, retries=retries)


def _is_name_freed_soon(context: BrokerContext, topic: str) -> bool:
    """Whether the topic is gone or being deleted, unless an offline replica or a reassignment postpones that."""
    controller = context.controller
    if controller is not None and topic in controller.context.topics_ineligible:  # lock-free: one membership test
        return False
    return context.zk_admin.is_deleted(topic)

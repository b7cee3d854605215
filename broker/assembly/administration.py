"""Starts the components that change topics and configs, and those that follow changes in ZooKeeper."""

from __future__ import annotations

import os
import threading
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

from odradek.broker.admin.auto_topic_creation import AutoTopicCreation
from odradek.broker.admin.configs import ConfigAdmin
from odradek.broker.admin.topics import CreationRetries, TopicAdmin, validator
from odradek.broker.assembly.purgatories import start_purgatory
from odradek.broker.assembly.reconfiguration import Parts, Reconfiguration
from odradek.broker.assembly.security import expire_tokens_on_election, listen_for_tokens
from odradek.broker.assembly.stopping import Started
from odradek.broker.assembly.telemetry import expire_subscription_changes, listen_for_subscriptions
from odradek.broker.cluster.controller_channel import ControllerChannel
from odradek.broker.config.dynamic.change_listener import ConfigListener, DynamicBrokerConfig
from odradek.broker.config.dynamic.checks import Trials
from odradek.broker.config.dynamic.stored_passwords import PasswordRotation, StoredPasswords
from odradek.broker.config.dynamic.view import ConfigView
from odradek.broker.config.share_settings import ShareGroupSettings
from odradek.broker.coordinators.groups.consumer.config import is_enabled as serves_consumer_groups
from odradek.broker.coordinators.transactions.producer_ids import ControllerBlocks, ProducerIdManager
from odradek.broker.quotas.manager import Quotas
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.dispatcher import Dispatcher
from odradek.broker.requests.quota_call import QuotaCall
from odradek.broker.security.listeners import ListenerSecurity, ListenerTrial
from odradek.broker.security.sasl.scram_credentials import ScramCredentials
from odradek.controller.topics.admin import AdminZkClient, Assignment
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.znodes import paths
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.scheduler import Scheduler


def start_administration(
    context: BrokerContext,
    scheduler: Scheduler,
    started: Started,
    passwords: StoredPasswords,
    security: ListenerSecurity,
    channel: ControllerChannel,
) -> None:
    config, zk, zk_admin = context.config, context.zk, context.zk_admin
    topics = context.topic_admin = _make_topic_admin(context, scheduler)
    started.add("topic administration", topics.shutdown)
    topics.defaults.start(scheduler)
    context.auto_topic_creation = AutoTopicCreation(config, topics, context.clock, lambda: context.is_controller)
    trials = Trials(ListenerTrial(security), security.lockouts.check)
    context.config_admin = ConfigAdmin(config, passwords, zk, zk_admin, trials, context.has_kafka4, context.has_tiering)
    own, edit = f"brokers/{config.broker_id}", zk_admin.edit_configs()
    PasswordRotation(passwords, partial(edit.config, own), partial(edit.change_configs, own), scheduler).start()
    context.config_view = ConfigView(config, context.has_kafka4)
    source = ControllerBlocks(config.broker_id, lambda: context.broker_epoch, channel)
    context.producer_ids = ProducerIdManager(source, scheduler, context.clock)
    context.share_settings = ShareGroupSettings(config)


def follow_configs(
    parts: Parts, started: Started, dynamic: DynamicBrokerConfig, credentials: ScramCredentials, dispatcher: Dispatcher
) -> ConfigListener:
    """Start applying dynamic configs, quotas, delegation tokens and client metrics subscriptions."""
    context, scheduler = parts.context, parts.scheduler
    reconfiguration = Reconfiguration(parts)
    dynamic.add(reconfiguration.on_broker_change)
    on_first_quota = partial(setattr, dispatcher, "make_call", QuotaCall)
    on_ip_rate = parts.socket_server.quotas.update_ip_rate
    quotas = context.quotas = Quotas(context.config, context.clock, context.metrics, on_first_quota, on_ip_rate)
    started.add("quotas", quotas.close)
    listener = _listen_for_configs(context, reconfiguration, dynamic, credentials, quotas)
    started.add("config listener", listener.close)
    if context.tokens is not None:
        started.add("token listener", listen_for_tokens(context, context.tokens).close)
        expire_tokens_on_election(context, context.tokens, scheduler)
    if context.telemetry is not None:
        started.add("client metrics listener", listen_for_subscriptions(context, context.telemetry, scheduler).close)
    else:
        expire_subscription_changes(context, scheduler)
    started.add("group config listener", GroupConfigListener(context, reconfiguration).close)
    return listener


def _listen_for_configs(
    context: BrokerContext,
    reconfiguration: Reconfiguration,
    dynamic_config: DynamicBrokerConfig,
    scram_credentials: ScramCredentials,
    quotas: Quotas,
) -> ConfigListener:
    """Start following the configs of topics, brokers, users, clients and addresses."""

    def on_user(name: str, overrides: Mapping[str, str]) -> None:
        deleted = scram_credentials.on_user_change(name, overrides)
        quotas.on_user(name, overrides)
        if deleted is not None and context.tokens is not None:
            context.tokens.remove_owned_by(deleted)

    listener = ConfigListener(
        context.zk,
        {
            "topics": reconfiguration.on_topic_change,
            "brokers": dynamic_config.on_change,
            paths.USER_CONFIG: on_user,
            paths.CLIENT_CONFIG: quotas.on_client,
            paths.IP_CONFIG: quotas.on_ip,
        },
        context.clock,
        workers=context.workers,
        on_topics=context.origin_admin.read,
    )
    listener.start()
    context.holds.config_listeners.append(listener)
    return listener


def _listen_for_group_configs(context: BrokerContext, reconfiguration: Reconfiguration) -> ConfigListener | None:
    """Start following the configs of groups. Returns None if the broker serves no groups that have any."""
    if not (serves_consumer_groups(context.config) or context.has_kafka4()):
        return None
    context.zk.create_recursive(paths.GROUP_CONFIG_CHANGES, fail_if_exists=False)
    handlers = {paths.GROUP_CONFIG: reconfiguration.on_group_change}
    listener = ConfigListener(context.zk, handlers, context.clock, paths.GROUP_CONFIG_CHANGES, context.workers)
    try:
        listener.start()
    except BaseException:
        listener.close()
        raise
    context.apply_group_configs = lambda group_id: listener.apply_again(paths.group_config(group_id))
    context.holds.config_listeners.append(listener)
    return listener


class GroupConfigListener:
    """Listens for the configs of groups from the start, or from when the `kafka4` feature is enabled."""

    def __init__(self, context: BrokerContext, reconfiguration: Reconfiguration) -> None:
        self._listen = partial(_listen_for_group_configs, context, reconfiguration)
        self._lock = threading.Lock()
        self._listener: ConfigListener | None = None
        self._is_closed = False
        context.feature_listeners.append(self._start)
        self._start()

    def _start(self) -> None:
        with self._lock:
            if self._listener is None and not self._is_closed:
                self._listener = self._listen()

    def close(self) -> None:
        """Stop listening, for good."""
        with self._lock:
            self._is_closed = True
            if self._listener is not None:
                self._listener.close()


class _LocalAdmin(AdminZkClient):
    """An `AdminZkClient` that also refuses a topic that would share its directories with another.

    That can happen on a file system that ignores case, such as macOS's usual one.
    """

    def __init__(self, log_dirs: Sequence[str], zk: ZkClient, **options: Any) -> None:
        super().__init__(zk, **options)
        self._log_dirs = log_dirs
        self.known_case: bool | None = None
        """The result of `ignores_case` at the start. Later a disk may hang, and must not hold up new topics."""

    def ignores_case(self) -> bool:
        if self.known_case is not None:
            return self.known_case
        return any(os.path.exists(os.path.join(each, "META.PROPERTIES")) for each in self._log_dirs)

    def validate_new_topic(self, topic: str, assignment: Assignment, config: Mapping[str, str]) -> None:
        super().validate_new_topic(topic, assignment, config)
        if self.ignores_case():
            for other in self._client.topic_names():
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
        validate_topic_config=validator(config, context.has_kafka4, context.has_tiering),
    )


def _make_topic_admin(context: BrokerContext, scheduler: Scheduler | None = None) -> TopicAdmin:
    """Build the broker's `TopicAdmin`.

    Needs `context.zk_admin`; the caller shuts it down. With `scheduler`, a creation waits for a deletion.
    """
    config = context.config
    if isinstance(context.zk_admin, _LocalAdmin):  # the log directories exist by now
        context.zk_admin.known_case = context.zk_admin.ignores_case()
    purgatory = start_purgatory(context, "topic")
    retries = (
        None if scheduler is None else CreationRetries(partial(_names_freed_soon, context), scheduler, context.clock)
    )
    return TopicAdmin(config, context.zk_admin, context.metadata_cache, purgatory, retries=retries)


def _names_freed_soon(context: BrokerContext, topics: Sequence[str]) -> set[str]:
    """The topics that are gone or being deleted, unless an offline replica or a reassignment postpones that."""
    postponed = () if context.controller is None else context.controller.context.topics_ineligible
    topics = [each for each in topics if each not in postponed]  # lock-free: only membership tests
    return set(filter(context.zk_admin.for_names(topics).is_deleted, topics))

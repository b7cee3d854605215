"""Starts the components that change topics and configs, and those that follow changes in ZooKeeper."""

from __future__ import annotations

from functools import partial

from odradek.broker.admin.auto_topic_creation import AutoTopicCreation
from odradek.broker.admin.configs import ConfigAdmin
from odradek.broker.assembly.configs import GroupConfigListener, listen_for_configs
from odradek.broker.assembly.reconfiguration import Parts, Reconfiguration
from odradek.broker.assembly.stopping import Started
from odradek.broker.assembly.telemetry import expire_subscription_changes, listen_for_subscriptions
from odradek.broker.assembly.tokens import expire_tokens_on_election, listen_for_tokens
from odradek.broker.assembly.topics import make_topic_admin
from odradek.broker.cluster.controller_channel import ControllerChannel
from odradek.broker.config.dynamic.change_listener import ConfigListener, DynamicBrokerConfig
from odradek.broker.config.dynamic.stored_passwords import PasswordRotation, StoredPasswords
from odradek.broker.config.dynamic.view import ConfigView
from odradek.broker.config.share_settings import ShareGroupSettings
from odradek.broker.coordinators.transactions.producer_id_sources import make_producer_id_source
from odradek.broker.coordinators.transactions.producer_ids import ProducerIdManager
from odradek.broker.quotas.manager import Quotas
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.dispatcher import Dispatcher
from odradek.broker.requests.quota_call import QuotaCall
from odradek.broker.requests.subsystems import Administration
from odradek.broker.security.listener_trial import ListenerTrial
from odradek.broker.security.listeners import ListenerSecurity
from odradek.broker.security.sasl.scram_credentials import ScramCredentials
from odradek.timer.scheduler import Scheduler


def start_administration(
    context: BrokerContext,
    scheduler: Scheduler,
    started: Started,
    passwords: StoredPasswords,
    security: ListenerSecurity,
    channel: ControllerChannel,
) -> Administration:
    config, zk, zk_admin = context.config, context.zk, context.zk_admin
    topics = make_topic_admin(context, scheduler)
    started.add("topic administration", topics.shutdown)
    topics.defaults.start(scheduler)
    creation = AutoTopicCreation(config, topics, context.clock, lambda: context.is_controller)
    configs = ConfigAdmin(
        config, passwords, zk, zk_admin, ListenerTrial(security), context.has_kafka4, context.has_tiering
    )
    own, edit = f"brokers/{config.broker_id}", zk_admin.edit_configs()
    PasswordRotation(passwords, partial(edit.config, own), partial(edit.change_configs, own), scheduler).start()
    view = ConfigView(config, context.has_kafka4)
    source = make_producer_id_source(config, channel, zk, scheduler, lambda: context.broker_epoch)
    producer_ids = ProducerIdManager(source, scheduler, context.clock)
    return Administration(topics, creation, configs, view, ShareGroupSettings(config), producer_ids)


def follow_configs(
    parts: Parts, started: Started, dynamic: DynamicBrokerConfig, credentials: ScramCredentials, dispatcher: Dispatcher
) -> ConfigListener:
    """From now on the broker applies dynamic configs, quotas, delegation tokens and client metrics subscriptions."""
    context, scheduler = parts.context, parts.scheduler
    reconfiguration = Reconfiguration(parts)
    dynamic.add(reconfiguration.on_broker_change)
    on_first_quota = partial(setattr, dispatcher, "make_call", QuotaCall)
    on_ip_rate = parts.socket_server.quotas.update_ip_rate
    quotas = context.quotas = Quotas(context.config, context.clock, context.metrics, on_first_quota, on_ip_rate)
    started.add("quotas", quotas.close)
    listener = listen_for_configs(context, reconfiguration, dynamic, credentials, quotas)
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

"""The listeners through which a broker hears of dynamic configs."""

from __future__ import annotations

import threading
from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING

from odradek.broker.config.dynamic.change_listener import ConfigListener
from odradek.broker.coordinators.groups.consumer.config import is_enabled as serves_consumer_groups
from odradek.controller.zk.znodes import paths

if TYPE_CHECKING:
    from odradek.broker.assembly.reconfiguration import Reconfiguration
    from odradek.broker.config.dynamic.change_listener import DynamicBrokerConfig
    from odradek.broker.quotas.manager import Quotas
    from odradek.broker.requests.context import BrokerContext
    from odradek.broker.security.sasl.scram_credentials import ScramCredentials


def listen_for_configs(
    context: BrokerContext,
    reconfiguration: Reconfiguration,
    dynamic_config: DynamicBrokerConfig,
    scram_credentials: ScramCredentials,
    quotas: Quotas,
) -> ConfigListener:
    """From now on the broker knows the configs of topics, brokers, users, clients and addresses."""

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
    )
    listener.start()
    context.holds.config_listeners.append(listener)
    return listener


def listen_for_group_configs(context: BrokerContext, reconfiguration: Reconfiguration) -> ConfigListener | None:
    """From now on the broker knows the configs of groups; None where it serves none that have any."""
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
        self._listen = partial(listen_for_group_configs, context, reconfiguration)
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

"""Refuses a change of PLAIN logins that would keep the brokers from logging in to each other.

A change reaches one broker, whose login module holds both the users that it accepts and its own login. The new login
is tried at the other brokers. Theirs cannot be tried here, since their passwords are unknown, so each broker records
its user's name in ZooKeeper, and that user must stay as it is.
"""

from __future__ import annotations

import logging
from collections.abc import Collection
from contextlib import suppress
from typing import TYPE_CHECKING

from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.security.sasl.jaas_sources import own_text
from odradek.broker.security.sasl.peer_logins import KEY
from odradek.controller.zk.session import ZkError
from odradek.controller.zk.znodes.plain_logins import read_plain_logins, write_plain_logins
from odradek.network.client.connection import Connection
from odradek.network.client.mechanisms import CLIENT_HANDLER
from odradek.network.sasl import plain
from odradek.network.sasl.login import login_wrapper
from odradek.network.sasl.plain import JaasPasswords, PlainClient
from odradek.network.socket_wrappers import AuthenticationFailed, ConnectionFailed

if TYPE_CHECKING:
    from odradek.broker.config.kafka_config import KafkaConfig
    from odradek.broker.config.listener_values import Levels
    from odradek.broker.security.peers import PeerSecurity
    from odradek.broker.security.sasl.listeners import SaslListeners
    from odradek.controller.zk.client import ZkClient
    from odradek.controller.zk.znodes.payloads import BrokerInfo
    from odradek.timer.clock import Clock

logger = logging.getLogger("broker.security.lockouts")

_TRIAL_MS = 3_000
_REMEDY = "add a new user on every broker, then make it each broker's login, and only then remove the old one"

Login = tuple[str, str]
"""A user and a password."""


class Lockouts:
    """Checks the changes of one broker. Its methods wait for ZooKeeper."""

    def __init__(
        self, config: KafkaConfig, sasl: SaslListeners, peers: PeerSecurity, zk: ZkClient, clock: Clock
    ) -> None:
        self._config = config
        self._sasl = sasl
        self._peers = peers
        self._zk = zk
        self._clock = clock
        of_brokers = filter(None, {config.inter_broker_listener_name, config.control_plane_listener_name})
        self._listeners = sorted(name for name in of_brokers if config.protocol_map[name].startswith("SASL_"))
        """The listeners to which brokers log in."""

    def record(self) -> None:
        """Tells the other brokers as which users this one logs in."""
        if not self._listeners:
            return
        try:
            users = {name: login[0] for name in self._listeners if (login := self._login(name, self._config))}
            write_plain_logins(self._zk, self._config.broker_id, users)
        except (ConfigError, ZkError) as error:
            logger.warning("cannot record the user as which this broker logs in: %s", error)

    def check(self, proposed: Levels, listeners: Collection[str]) -> None:
        """Raises `ConfigError` unless these listeners can take their users from `proposed`, and brokers can log in."""
        for listener in listeners:
            before, after = self._sasl.plain_users.by_listener.get(listener), None
            if before is not None:
                after = JaasPasswords(self._sasl.jaas.over(proposed).options(listener, plain.NAME))
            if listener not in self._listeners:
                continue
            present, login = self._login(listener, self._config), self._login(listener, proposed)
            others = [each for each in self._zk.brokers().values() if each.id != self._config.broker_id]
            if before is not None and after is not None:
                if login is not None and not after(*login):
                    raise _lockout(listener, self._config.broker_id, login[0])
                for broker in others:
                    user = self._user_of(broker.id, listener, present)
                    if user in before.passwords and before.passwords[user] != after.passwords.get(user):
                        raise _lockout(listener, broker.id, user)
            if login is not None and login != present:
                for broker in others:
                    self._try_login(broker, listener, login)

    def _login(self, listener: str, levels: Levels) -> Login | None:
        """This broker's PLAIN login; None with another mechanism, or if a handler supplies it. Raises `ConfigError`."""
        if levels[KEY] != plain.NAME or own_text(levels, listener, plain.NAME, CLIENT_HANDLER):
            return None
        options = self._sasl.jaas.over(levels).options(listener, plain.NAME)
        if not options.get("username") or "password" not in options:
            raise ConfigError(f"listener {listener}: brokers log in to it, so it needs a username and a password")
        return options["username"], options["password"]

    def _user_of(self, broker_id: int, listener: str, own: Login | None) -> str:
        """The user of another broker, or "". One that records none is assumed to share this broker's."""
        if (recorded := read_plain_logins(self._zk, broker_id)) is None:
            return "" if own is None else own[0]
        return str(recorded.get(listener, ""))

    def _try_login(self, broker: BrokerInfo, listener: str, login: Login) -> None:
        """Raises `ConfigError` if the broker refuses the login. One that cannot be reached has no say."""
        if (endpoint := broker.endpoint(listener)) is None:
            return
        name, clock = str(self._config.broker_id), self._clock
        wrap = self._peers.wrapper(listener, login_wrapper(lambda _: PlainClient(*login), name, clock))
        with suppress(ConnectionFailed):
            try:
                Connection(endpoint.host, endpoint.port, name, clock, _TRIAL_MS, _TRIAL_MS, wrap=wrap).close()
            except AuthenticationFailed:
                raise ConfigError(
                    f"listener {listener}: broker {broker.id} does not accept the new login as {login[0]!r}; {_REMEDY}"
                ) from None


def _lockout(listener: str, broker_id: int, user: str) -> ConfigError:
    return ConfigError(
        f"listener {listener}: broker {broker_id} logs in as {user!r}, which this change would lock out; {_REMEDY}"
    )

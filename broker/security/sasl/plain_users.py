"""The PLAIN users of each listener, which follow the changes of its login module."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping

from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.security.sasl.jaas_sources import JaasSources
from odradek.network.sasl import plain
from odradek.network.sasl.mechanism import Credential
from odradek.network.sasl.plain import CheckPassword, JaasPasswords

logger = logging.getLogger("broker.security.sasl.plain_users")


class PlainUsers:
    """The PLAIN users of each listener. Listeners with a handler have none.

    They are written by the thread that applies configs, and read by the processors.
    """

    def __init__(self, revoke: Callable[[Credential], None]) -> None:
        self._revoke = revoke
        self.by_listener: dict[str, JaasPasswords] = {}
        """Lock-free: each is replaced in one step."""

    def serve(self, listener: str, options: Mapping[str, str]) -> CheckPassword:
        """Returns a check of passwords against the users that the listener has at that time."""
        self.by_listener[listener] = JaasPasswords(options)
        return lambda user, password: self.by_listener[listener](user, password)

    def forget(self, listener: str) -> None:
        """Ends the logins of a listener that has been removed, also those that a handler has allowed."""
        self.by_listener.pop(listener, None)
        self._revoke(Credential(plain.NAME, None, listener))

    def reload(self, jaas: JaasSources) -> None:
        """Takes the users of the present login modules, and ends the logins of those who are no longer among them."""
        for listener, before in list(self.by_listener.items()):
            try:
                now = self.by_listener[listener] = JaasPasswords(jaas.options(listener, plain.NAME))
            except ConfigError as error:
                logger.error("cannot apply the new PLAIN users, keeping the previous ones: %s", error)
                continue
            for user in sorted(before.passwords.keys() - now.passwords.keys()):
                logger.info("the PLAIN user %r has been removed from listener %s", user, listener)
                self._revoke(Credential(plain.NAME, user, listener))

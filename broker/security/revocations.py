"""Tells a broker's connections and console sessions that a credential has been deleted."""

from __future__ import annotations

from collections.abc import Callable

from odradek.network.sasl.mechanism import Credential


class Revocations:
    """Tells its listeners of deleted credentials.

    Credentials are reported after their removal, so a login either fails or is among those that end.
    """

    def __init__(self) -> None:
        self.listeners: list[Callable[[Credential], None]] = []
        """They are called on any thread, and must not block."""

    def revoke(self, credential: Credential) -> None:
        for listener in self.listeners:
            listener(credential)

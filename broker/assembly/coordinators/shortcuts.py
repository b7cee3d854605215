"""Decides whether a broker may do locally what it would ask of another broker with a request.

Only a connection establishes the broker's principal and host, through TLS, SASL and the principal mapping rules. With
an authorizer, a broker therefore sends such requests to itself too, and their handlers authorize them.
"""

from __future__ import annotations

from odradek.broker.requests.context import BrokerContext
from odradek.broker.security.acl.plugins import CLASS_NAME

_NO_BROKER = -1


def has_shortcuts(broker: BrokerContext) -> bool:
    """Whether every request would be authorized. Works before the authorizer has been created."""
    return not broker.config.get_str(CLASS_NAME).strip()


def local_broker_id(broker: BrokerContext) -> int:
    """The id of the broker that is served without a request: this broker's, or one that no broker has."""
    return broker.broker_id if has_shortcuts(broker) else _NO_BROKER

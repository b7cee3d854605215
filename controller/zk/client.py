"""All of Kafka's znodes behind one object: what the broker and the controller use."""

from __future__ import annotations

from odradek.controller.zk.znodes.brokers import BrokerZnodes
from odradek.controller.zk.znodes.configs import ConfigZnodes
from odradek.controller.zk.znodes.consumers import ConsumerZnodes
from odradek.controller.zk.znodes.notifications import NotificationZnodes
from odradek.controller.zk.znodes.tokens import TokenZnodes
from odradek.controller.zk.znodes.topics import TopicZnodes


class ZkClient(BrokerZnodes, TopicZnodes, ConfigZnodes, NotificationZnodes, ConsumerZnodes, TokenZnodes):
    """Typed operations over one `Session`. Thread-safe as the session is.

    Errors: `ZkError` (and its `SessionExpiredError`, `AuthenticationFailedError`), `PayloadError` for content that
    cannot be read, `ControllerMovedError` when a fence fails.
    """

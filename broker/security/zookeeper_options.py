"""Turns a broker's `zookeeper.*` configs into the arguments of a ZooKeeper session."""

from __future__ import annotations

from typing import Any

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.security.zookeeper_login import zookeeper_login
from odradek.broker.security.zookeeper_tls import zookeeper_tls


def session_options(config: KafkaConfig) -> dict[str, Any]:
    """The timeouts, TLS and login for `KazooSession`. Raises `ConfigError`."""
    secure = config.get_bool("zookeeper.set.acl")
    tls = zookeeper_tls(config)
    is_known = tls is not None and tls.authenticates
    login = zookeeper_login(needed=secure and not is_known)
    if password := config["odradek.zookeeper.password"]:
        login["auth_data"] = [("digest", f"odradek:{password}")]
    return {
        "session_timeout_ms": config.get_int("zookeeper.session.timeout.ms"),
        "connection_timeout_ms": config["zookeeper.connection.timeout.ms"],
        "max_in_flight": config.get_int("zookeeper.max.in.flight.requests"),
        "secure_acls": secure,
        "tls": tls,
        "client_options": login,
    }

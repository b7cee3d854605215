"""Turns a broker's `zookeeper.*` configs and its JAAS file into the arguments of a ZooKeeper session."""

from __future__ import annotations

import importlib.util
import os
from collections.abc import Mapping
from typing import Any

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.security.sasl.jaas_sources import java_property
from odradek.broker.security.zookeeper_tls import zookeeper_tls
from odradek.network.client.mechanisms import LOGIN_MODULES
from odradek.network.sasl.jaas import JaasError
from odradek.network.sasl.java_options import JaasFile
from odradek.platform import needs_extra

_MODULE = "org.apache.zookeeper.server.auth.DigestLoginModule"
_MODULES = (_MODULE, LOGIN_MODULES["PLAIN"], LOGIN_MODULES["SCRAM-SHA-256"])
"""ZooKeeper's client uses DIGEST-MD5 with any module that supplies a user name and a password."""
_KEY = "zookeeper.set.acl"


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


def zookeeper_login(*, needed: bool, environment: Mapping[str, str] | None = None) -> dict[str, Any]:
    """Options of kazoo, none without a login. Raises `ConfigError`, without secrets; also when a login is `needed`
    (`zookeeper.set.acl`), for without one the ACLs would be for nobody.

    The context is `Client`, or the one that `-Dzookeeper.sasl.clientconfig` among `KAFKA_OPTS` names, with ZooKeeper's
    `DigestLoginModule`. Needs the extra `odradek[zookeeper-sasl]`.
    """
    environment = os.environ if environment is None else environment
    options = None
    if (java_property(environment, "zookeeper.sasl.client") or "true").lower() != "false":
        options = _options(environment)
    if options is None:
        if needed:
            raise ConfigError(
                f"{_KEY} is true, but no ZooKeeper authentication is configured; add a Client section to the JAAS "
                "file (-Djava.security.auth.login.config in KAFKA_OPTS), or configure a client certificate "
                "(zookeeper.ssl.client.enable, zookeeper.clientCnxnSocket, zookeeper.ssl.keystore.location)"
            )
        return {}
    username, password = options.get("username"), options.get("password")
    if not username or password is None:
        raise ConfigError("the ZooKeeper login module needs the options username and password")
    if importlib.util.find_spec("puresasl") is None:
        raise ConfigError(needs_extra("SASL authentication to ZooKeeper", "zookeeper-sasl"))
    return {"sasl_options": {"mechanism": "DIGEST-MD5", "username": username, "password": password}}


def _options(environment: Mapping[str, str]) -> Mapping[str, str] | None:
    try:
        found = JaasFile(environment).context(java_property(environment, "zookeeper.sasl.clientconfig") or "Client")
    except JaasError as error:
        raise ConfigError(str(error)) from None
    if found is None:
        return None
    where, modules = found
    for module in modules:
        if module.name in _MODULES:
            return module.options
    raise ConfigError(
        f"{where} has no login module {_MODULE}; only DIGEST-MD5 authentication to ZooKeeper is supported"
    )

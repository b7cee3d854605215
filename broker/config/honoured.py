"""Which keys' promises this broker does not keep, and what happens instead.

A key that stands in no table here is honoured. One that is not honoured does no harm while it has its default value.
With another value it is refused where safety rests on it (who may do what, who can read along, where data is kept):
no broker then starts, and no dynamic change is taken. Where nothing rests on it, it is taken with a warning.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from difflib import get_close_matches
from typing import NamedTuple

from odradek.broker.config.keys.broker import BROKER_KEYS
from odradek.broker.config.keys.definition import ConfigError, parse_value
from odradek.broker.config.keys.versions import is_below_protocol
from odradek.broker.config.tiering import SWITCH, needs_switch
from odradek.network.config_providers import has_placeholder, is_provider_key
from odradek.network.oauth.keys import LOGIN_KEYS
from odradek.network.tls.settings import KEYS as TLS_KEYS

OWN_LISTENER_KEYS = frozenset({"num.network.threads", "max.connections", "max.connection.creation.rate"})
"""Keys that a listener may have a value of its own for, as `listener.name.<listener>.<key>`."""

OF_MECHANISMS = frozenset(
    {"sasl.jaas.config", "sasl.login.callback.handler.class", "sasl.server.callback.handler.class"}
)
"""Keys that are read as `listener.name.<listener>.<mechanism>.<key>` alone."""

SASL_LISTENER_KEYS = OF_MECHANISMS | {
    "connection.failed.authentication.delay.ms",
    "connections.max.reauth.ms",
    "sasl.client.callback.handler.class",
    "sasl.enabled.mechanisms",
    *LOGIN_KEYS,
    "sasl.kerberos.principal.to.local.rules",
    "sasl.kerberos.service.name",
    "sasl.oauthbearer.clock.skew.seconds",
    "sasl.oauthbearer.expected.audience",
    "sasl.oauthbearer.expected.issuer",
    "sasl.oauthbearer.jwks.endpoint.refresh.ms",
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
    "sasl.oauthbearer.jwks.endpoint.url",
    "sasl.oauthbearer.scope.claim.name",
    "sasl.oauthbearer.sub.claim.name",
    "sasl.oauthbearer.token.endpoint.url",
    "sasl.server.max.receive.size",
}
"""Keys of SASL that a listener, or a mechanism of it, may have a value of its own for."""

TLS_LISTENER_KEYS = frozenset({*TLS_KEYS, "ssl.principal.mapping.rules"})
"""Keys of TLS that a listener may have a value of its own for."""

_PROTOCOL_VERSION = "inter.broker.protocol.version"


class Unkept(NamedTuple):
    """What holds in place of a key's promise; `refused`: nobody may rely on the key."""

    refused: bool
    instead: str


def _refused(instead: str, names: str) -> dict[str, Unkept]:
    return dict.fromkeys(names.split(), Unkept(True, instead))


def _warned(instead: str, names: str) -> dict[str, Unkept]:
    return dict.fromkeys(names.split(), Unkept(False, instead))


_KRAFT = "this key applies only to KRaft mode and has no effect"
_SHARE = "share groups are enabled for the whole cluster with `odradek features enable kafka4`"
_STREAMS = "streams groups are not supported"

_TIERED = "Java plug-ins are not loaded; odradek.remote.store selects the store, which also holds the metadata"
_METRICS = "the broker's metrics have fixed sampling settings, and Java reporter classes are not loaded"

NOT_HONOURED: dict[str, Unkept] = {
    # Who may do what.
    **_refused("policy classes are not supported, so no request would be checked",
               "alter.config.policy.class.name create.topic.policy.class.name"),
    **_refused("principals are always built as by Kafka's default principal builder", "principal.builder.class"),
    **_refused("Java security providers are not used", "security.providers"),
    # Who can read along.
    **_refused("TLS uses OpenSSL; Java engines and providers cannot be loaded",
               "ssl.engine.factory.class ssl.provider"),
    **_warned("TLS uses OpenSSL, which has no equivalent setting", """
        ssl.keymanager.algorithm ssl.secure.random.implementation ssl.trustmanager.algorithm"""),
    **_warned("use ssl.enabled.protocols to select TLS versions", "ssl.protocol"),
    **_refused("custom login classes are not supported; logins use only the login module's options",
               "sasl.login.class"),
    **_warned("keytab tickets are renewed at half their lifetime; a ticket cache must be renewed externally", """
        sasl.kerberos.kinit.cmd sasl.kerberos.min.time.before.relogin sasl.kerberos.ticket.renew.jitter
        sasl.kerberos.ticket.renew.window.factor"""),
    **_warned("failed JWKS requests are retried at a fixed interval",
              "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms"),
    **_refused("ZooKeeper's certificate is not checked for revocation",
               "zookeeper.ssl.crl.enable zookeeper.ssl.ocsp.enable"),
    # Where data is kept.
    **_warned("failed tasks of tiered storage are retried without jitter", "remote.log.manager.task.retry.jitter"),
    **_warned(_TIERED, """
        remote.log.metadata.custom.metadata.max.bytes remote.log.metadata.manager.class.name
        remote.log.metadata.manager.class.path remote.log.metadata.manager.impl.prefix
        remote.log.metadata.manager.listener.name
        remote.log.storage.manager.class.name remote.log.storage.manager.class.path
        remote.log.storage.manager.impl.prefix"""),
    **_warned("records are always stored in format v2, as in Kafka 3.0 and later", "log.message.format.version"),
    # What the cluster agrees on.
    **_warned("every broker speaks protocol 3.9", _PROTOCOL_VERSION),
    **_refused("migration to KRaft is not supported", "zookeeper.metadata.migration.enable"),
    **_warned(_KRAFT, """
        broker.heartbeat.interval.ms broker.session.timeout.ms controller.listener.names
        controller.quorum.append.linger.ms controller.quorum.bootstrap.servers
        controller.quorum.election.backoff.max.ms controller.quorum.election.timeout.ms
        controller.quorum.fetch.timeout.ms controller.quorum.request.timeout.ms controller.quorum.retry.backoff.ms
        controller.quorum.voters early.start.listeners eligible.leader.replicas.enable
        initial.broker.registration.timeout.ms log.dir.failure.timeout.ms
        metadata.log.dir metadata.log.max.record.bytes.between.snapshots metadata.log.max.snapshot.interval.ms
        metadata.log.segment.bytes metadata.log.segment.min.bytes metadata.log.segment.ms
        metadata.max.idle.interval.ms metadata.max.retention.bytes metadata.max.retention.ms
        sasl.mechanism.controller.protocol server.max.startup.time.ms unclean.leader.election.interval.ms
        unstable.api.versions.enable unstable.feature.versions.enable zookeeper.metadata.migration.min.batch.size"""),
    # What is measured, limited and grouped.
    **_warned(_METRICS, """
        auto.include.jmx.reporter kafka.metrics.polling.interval.secs kafka.metrics.reporters metric.reporters
        metrics.num.samples metrics.recording.level metrics.sample.window.ms"""),
    **_warned("there is a single group coordinator implementation, which writes without delay", """
        group.coordinator.append.linger.ms group.coordinator.new.enable group.coordinator.threads"""),
    **_warned("assignments are computed on the group coordinator's threads", "group.coordinator.background.threads"),
    **_warned("share groups always use the simple assignor", "group.share.assignors"),
    **_warned(_SHARE, "group.share.enable"),
    **_warned("the number of share groups is not limited, as in Kafka 4.1 and later", "group.share.max.groups"),
    **_warned("coordinators keep no write buffers", """
        group.coordinator.cached.buffer.max.bytes share.coordinator.cached.buffer.max.bytes"""),
    **_warned("the share coordinator has no thread pool, and writes without delay",
              "share.coordinator.append.linger.ms share.coordinator.threads"),
    **_warned("share partition state is stored uncompressed", "share.coordinator.state.topic.compression.codec"),
    **_warned("connection attempts to other brokers always time out after 10 seconds",
              "socket.connection.setup.timeout.max.ms socket.connection.setup.timeout.ms"),
}  # fmt: skip

_OWN_CLASS = r"\w+(\.\w+)*:\w+"
_SERVER_HANDLER = "sasl.server.callback.handler.class"
_CLASSES = {
    **dict.fromkeys(
        ("ssl.keymanager.algorithm", "ssl.trustmanager.algorithm"),
        (re.compile(r"(?i)PKIX|(New)?SunX509|SunPKIX|X\.?509"), "Java's built-in algorithms, PKIX and SunX509"),
    ),
    "zookeeper.clientCnxnSocket": (
        re.compile(r"org\.apache\.zookeeper\.ClientCnxnSocket(Netty|NIO)"),
        "org.apache.zookeeper.ClientCnxnSocketNetty, or ClientCnxnSocketNIO without TLS",
    ),
    "client.quota.callback.class": (re.compile(rf"\s*({_OWN_CLASS})?\s*"), "a Python class as package.module:Class"),
    "authorizer.class.name": (
        re.compile(rf"\s*(kafka\.security\.authorizer\.AclAuthorizer|{_OWN_CLASS})?\s*"),
        "kafka.security.authorizer.AclAuthorizer, or a Python class as package.module:Class",
    ),
}
"""Keys that name a class, and which of them there are: no Java class is run."""

ALLOW_IF_NO_ACL = "allow.everyone.if.no.acl.found"
OF_THE_AUTHORIZER = frozenset({"super.users", ALLOW_IF_NO_ACL})
"""Keys that are the authorizer's, not the broker's."""

TOPIC_NOT_HONOURED: dict[str, Unkept] = {"message.format.version": NOT_HONOURED["log.message.format.version"]}
"""The same for the keys of topics."""

_PROTOCOLS = {"share": _SHARE, "streams": _STREAMS}
"""Items of `group.coordinator.rebalance.protocols` that have no effect."""

_OF_LISTENERS = OWN_LISTENER_KEYS | SASL_LISTENER_KEYS | TLS_LISTENER_KEYS | NOT_HONOURED.keys()

_LISTENER_PREFIX = re.compile(r"listener\.name\.[^.]+\.(.+)")


def plain_name(name: str) -> str:
    """The broker key that `listener.name.<listener>[.<mechanism>].<key>` sets for one listener; else `name`."""
    match = _LISTENER_PREFIX.fullmatch(name)
    if match is None:
        return name
    key: str = match[1]
    if key not in BROKER_KEYS and key.partition(".")[2] in BROKER_KEYS:
        return key.partition(".")[2]
    return key


def check_honoured(name: str, text: str) -> None:
    """Raises `ConfigError`, naming the key, for a value whose promise would be broken in silence."""
    unkept = _unkept(name, text)
    if unkept is not None and unkept.refused:
        raise ConfigError(f"{name} is set, but cannot be honoured: {unkept.instead}")
    if plain_name(name) == _SERVER_HANDLER and text.strip() and _lacks_mechanism(name):
        raise ConfigError(
            f"{name} is set, but cannot be honoured: without the prefix listener.name.<listener>.<mechanism>. the "
            "handler would not check any login"
        )
    classes, accepted = _CLASSES.get(plain_name(name), (None, ""))
    if classes is not None and not classes.fullmatch(text.strip()):
        raise ConfigError(f"{name} is set, but cannot be honoured: supported values are {accepted}")


def check_no_provider(name: str, text: str) -> None:
    """Raises `ConfigError` for a dynamic config that would let its author read the broker's files or environment."""
    if is_provider_key(name) or has_placeholder(text):
        raise ConfigError(f"{name}: config providers and placeholders can only be used in the broker's properties file")


def check_dynamic(name: str, text: str) -> None:
    """Apply `check_no_provider` and `check_honoured` to a dynamic config."""
    check_no_provider(name, text)
    check_honoured(name, text)


def _up_to_secret(name: str) -> str | None:
    """The start of `name` through the key of a secret. The rest may be that secret."""
    secret = next((key for key, each in BROKER_KEYS.items() if each.sensitive and key in name), None)
    return None if secret is None else name[: name.index(secret)] + secret


def warnings(properties: Mapping[str, str]) -> Iterator[str]:
    """A line for each key that is not honoured, or not known, and is set to more than its default."""
    for name, text in properties.items():
        plain = plain_name(name)
        if is_provider_key(name):
            continue
        if plain in OF_THE_AUTHORIZER:
            if not properties.get("authorizer.class.name", "").strip():
                yield f"{name} has no effect without authorizer.class.name"
        elif name == "group.coordinator.rebalance.protocols":
            listed = parse_value(BROKER_KEYS[name], text)
            yield from (f"{name}: {item} has no effect: {why}" for item, why in _PROTOCOLS.items() if item in listed)
        elif plain.startswith("group.streams."):
            yield f"{name} has no effect: {_STREAMS}"
        elif plain not in BROKER_KEYS and (secret := _up_to_secret(name)):
            yield f"{secret}... is not a known broker config; is its `=` missing?"
        elif plain not in BROKER_KEYS:
            close = get_close_matches(plain, BROKER_KEYS, 1, 0.8)
            yield f"{name} is not a known broker config and has no effect" + (
                f"; did you mean {close[0]}?" if close else ""
            )
        elif name.removesuffix(plain) != name.removesuffix(plain).lower():
            yield f"{name} has no effect: the listener and the mechanism must be in lower case"
        elif plain in OF_MECHANISMS and _lacks_mechanism(name):
            yield f"{name} has no effect without the prefix listener.name.<listener>.<mechanism>."
        elif plain != name and plain not in _OF_LISTENERS:
            yield f"{name} has no effect: {plain} cannot be set per listener"
        else:
            unkept = _unkept(name, text)
            if unkept is not None and not unkept.refused:
                yield f"{name} is not honoured: {unkept.instead}"
            elif needs_switch(name) and _is_changed(name, text) and not _is_changed(SWITCH, properties.get(SWITCH)):
                yield f"{name} has no effect without {SWITCH}=true"


def unknown_keys(names: Iterable[str]) -> Iterator[str]:
    """Of the `warnings`, those for names that are no keys."""
    known = {*BROKER_KEYS, *OF_THE_AUTHORIZER}
    return warnings({name: "" for name in names if plain_name(name) not in known})


def _lacks_mechanism(name: str) -> bool:
    return re.fullmatch(r"listener\.name\.[^.]+\.[^.]+\.", name.removesuffix(plain_name(name))) is None


def _unkept(name: str, text: str) -> Unkept | None:
    plain = plain_name(name)
    unkept = NOT_HONOURED.get(plain)
    if plain == _PROTOCOL_VERSION:
        return unkept if is_below_protocol(parse_value(BROKER_KEYS[plain], text)) else None
    return unkept if unkept is not None and _is_changed(plain, text) else None


def _is_changed(name: str, text: str | None) -> bool:
    key = BROKER_KEYS[name]
    return text is not None and bool(parse_value(key, text) != parse_value(key, key.default))

"""The client configuration keys that commands know, under their Java and librdkafka names."""

from __future__ import annotations

from typing import NamedTuple

from odradek.network.client import registry_keys
from odradek.network.client.librdkafka_keys import SECURITY_KEYS
from odradek.network.client.security import CLIENT_KEYS

BOOTSTRAP = "bootstrap.servers"
CLIENT_ID = "client.id"
REQUEST_TIMEOUT = "request.timeout.ms"

ALIASES = {
    "metadata.broker.list": BOOTSTRAP,
    "socket.timeout.ms": REQUEST_TIMEOUT,
    "sasl.mechanisms": "sasl.mechanism",
    "request.required.acks": "acks",
    "compression.codec": "compression.type",
    "queue.buffering.max.ms": "linger.ms",
    "max.in.flight": "max.in.flight.requests.per.connection",
}
"""librdkafka's name to Java's."""

TIMES = {
    REQUEST_TIMEOUT: "request_timeout_ms",
    "socket.connection.setup.timeout.ms": "connect_timeout_ms",
    "socket.connection.setup.timeout.max.ms": "connect_timeout_max_ms",
    "default.api.timeout.ms": "api_timeout_ms",
    "reconnect.backoff.ms": "reconnect_backoff_ms",
    "reconnect.backoff.max.ms": "reconnect_backoff_max_ms",
    "retry.backoff.ms": "retry_backoff_ms",
    "retry.backoff.max.ms": "retry_backoff_max_ms",
    "metadata.max.age.ms": "metadata_max_age_ms",
}
"""Key to the argument of `ClusterClient`."""

SECURITY = frozenset({*CLIENT_KEYS, *SECURITY_KEYS})
REGISTRY = registry_keys.KEYS


class AsOption(NamedTuple):
    """A key that means the same as an option. `values` translates the values that the option spells differently."""

    option: str
    values: dict[str, object] | None = None
    from_file: bool = True


_PRODUCER = {"acks": AsOption("--acks", {"-1": "all"}), "compression.type": AsOption("--compression")}
_RESET: dict[str, object] = {
    **dict.fromkeys(("earliest", "smallest", "beginning"), True),
    **dict.fromkeys(("latest", "largest", "end"), False),
}
_CONSUMER = {
    "isolation.level": AsOption("--read-committed", {"read_committed": True, "read_uncommitted": False}),
    # An application's file must not make a command commit offsets for that application's group.
    "group.id": AsOption("--group", from_file=False),
}
OPTIONS = {
    "produce": {**_PRODUCER, "linger.ms": AsOption("--linger-ms")},
    "consume": {**_CONSUMER, "auto.offset.reset": AsOption("--from-beginning", _RESET, from_file=False)},
    "copy": {"compression.type": AsOption("--compression", from_file=False), **_CONSUMER},
    "bench produce": {
        # A file must not override --producer-props.
        **{key: each._replace(from_file=False) for key, each in _PRODUCER.items()},
        "linger.ms": AsOption("--linger", from_file=False),
        "max.in.flight.requests.per.connection": AsOption("--in-flight", from_file=False),
    },
    "bench consume": {"fetch.max.bytes": AsOption("--fetch-size")},
}
"""By command."""

_TUNING = """
    api.version.fallback.ms api.version.request api.version.request.timeout.ms auto.commit.interval.ms
    batch.num.messages batch.size broker.address.family broker.address.ttl broker.version.fallback buffer.memory
    client.dns.lookup client.rack client.software.name client.software.version compression.level
    connections.max.idle.ms debug delivery.timeout.ms enable.idempotence enable.metrics.push
    enable.partition.eof fetch.max.bytes fetch.max.wait.ms fetch.message.max.bytes fetch.min.bytes fetch.wait.max.ms
    group.protocol heartbeat.interval.ms log.connection.close log_level max.block.ms max.partition.fetch.bytes
    max.poll.interval.ms max.poll.records max.request.size message.max.bytes message.send.max.retries
    message.timeout.ms metadata.recovery.strategy metric.reporters partition.assignment.strategy
    queue.buffering.max.kbytes queue.buffering.max.messages queued.max.messages.kbytes queued.min.messages
    receive.buffer.bytes receive.message.max.bytes retries
    send.buffer.bytes session.timeout.ms socket.keepalive.enable
    socket.nagle.disable socket.receive.buffer.bytes socket.send.buffer.bytes statistics.interval.ms
    topic.metadata.refresh.interval.ms
"""
TUNING = frozenset(_TUNING.split())
"""Ignoring one of these changes neither what is stored nor what is read."""

_SEMANTIC = """
    allow.auto.create.topics check.crcs enable.auto.commit enable.auto.offset.store group.instance.id
    interceptor.classes key.deserializer key.serializer partitioner partitioner.class partitioner.ignore.keys
    transaction.timeout.ms transactional.id value.deserializer value.serializer
"""
SEMANTIC = frozenset(_SEMANTIC.split())
"""Not supported, and a producer or consumer that ignored one would not do what was asked."""

OF_OPTIONS = frozenset(key for keys in OPTIONS.values() for key in keys)
KNOWN = frozenset({BOOTSTRAP, CLIENT_ID, *ALIASES, *TIMES, *SECURITY, *REGISTRY, *TUNING, *SEMANTIC, *OF_OPTIONS})

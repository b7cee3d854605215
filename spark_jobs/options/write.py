"""Options of a write: those of Spark's Kafka sink and of Kafka's producer that make sense here."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from odradek.log.records.compression.codecs import Codec
from odradek.network.client.security import ClientSecurity
from odradek.spark_jobs.options.checks import OptionError, check_names, count, positive
from odradek.spark_jobs.options.connection import (
    CLIENT_ID,
    ClientSettings,
    client_security_of,
    client_settings,
    required_bootstrap,
)
from odradek.spark_jobs.options.read import flag

_TOPIC_NAME = re.compile(r"[a-zA-Z0-9._-]{1,249}")
_WRITE_ID = re.compile(r"[a-zA-Z0-9._-]{1,150}")
_CODECS = {"none": Codec.NONE, **{codec.config_name: codec for codec in Codec}}


@dataclass(frozen=True, slots=True)
class WriteOptions:
    """Validated options of a write. Sizes in bytes, times in ms."""

    bootstrap_servers: str
    security: ClientSecurity
    topic: str | None
    include_timestamp: bool
    acks: int
    idempotent: bool
    codec: Codec
    batch_bytes: int
    request_bytes: int
    buffer_bytes: int
    client_id: str
    delivery_timeout_ms: int
    request_timeout_ms: int
    max_block_ms: int
    effectively_once: bool
    write_id: str | None
    compare_rows: bool
    transaction_timeout_ms: int
    batch_id: int | None = None
    client: ClientSettings = field(default_factory=ClientSettings)
    has_max_block: bool = False

    @property
    def coordinator_timeout_ms(self) -> int:
        """How long to retry a request to a coordinator.

        By default, a transaction outlasts the same outage as its records.
        """
        return self.max_block_ms if self.has_max_block else max(self.max_block_ms, self.delivery_timeout_ms)

    @classmethod
    def parse(cls, options: Mapping[str, str]) -> WriteOptions:
        """Check and read the options. Raises OptionError."""
        given = {name.lower(): value for name, value in options.items()}
        check_names(given, "W")
        topic = given.get("topic")
        if topic is not None and (not _TOPIC_NAME.fullmatch(topic) or topic in (".", "..")):
            raise OptionError(f"option topic is {topic!r}, which is not a valid topic name")
        acks = {"all": -1, "-1": -1, "1": 1}.get(given.get("kafka.acks", "all").strip().lower())
        if acks is None:
            raise OptionError(
                f"option kafka.acks is {given['kafka.acks']!r}; expected 'all' or '1' (0 would hide lost records)"
            )
        idempotent = flag(given, "kafka.enable.idempotence", acks == -1)
        if idempotent and acks != -1:
            raise OptionError("kafka.enable.idempotence needs kafka.acks 'all'; remove one of the two options")
        once = _choice(given, "odradek.delivery", ("at-least-once", "effectively-once")) == "effectively-once"
        if once and not idempotent:
            raise OptionError("odradek.delivery 'effectively-once' needs kafka.acks 'all' and idempotence")
        write_id = given.get("odradek.write.id")
        if write_id is not None and not _WRITE_ID.fullmatch(write_id):
            raise OptionError(
                f"option odradek.write.id is {write_id!r}; expected 1 to 150 letters, digits, '.', '_' or '-'"
            )
        codec = _CODECS.get(given.get("kafka.compression.type", "none").strip().lower())
        if codec is None:
            raise OptionError(
                f"option kafka.compression.type is not a supported codec; choose from {', '.join(_CODECS)}"
            )
        delivery_ms = positive(given, "kafka.delivery.timeout.ms") or 120_000
        block_ms = positive(given, "kafka.max.block.ms")
        # Each task looks up what the connector's producer has cached, so the lookup must outlast the same outages.
        lookup_ms = max(delivery_ms, block_ms or 0)
        client = replace(client_settings(given), api_timeout_ms=lookup_ms, lookup_attempts=1)
        return cls(
            bootstrap_servers=required_bootstrap(given),
            security=client_security_of(given),
            topic=topic,
            include_timestamp=flag(given, "includeTimestamp", False),
            acks=acks,
            idempotent=idempotent,
            codec=codec,
            batch_bytes=positive(given, "kafka.batch.size") or 512 * 1024,
            request_bytes=positive(given, "kafka.max.request.size") or 1024 * 1024,
            buffer_bytes=positive(given, "kafka.buffer.memory") or 32 * 1024 * 1024,
            client_id=given.get("kafka.client.id", CLIENT_ID),
            delivery_timeout_ms=delivery_ms,
            request_timeout_ms=client.request_timeout_ms,
            max_block_ms=block_ms or 60_000,
            effectively_once=once,
            write_id=write_id,
            compare_rows=_choice(given, "odradek.replay.check", ("content", "count")) == "content",
            transaction_timeout_ms=positive(given, "kafka.transaction.timeout.ms") or 900_000,
            batch_id=count(given, "odradek.batch.id", 0) if "odradek.batch.id" in given else None,
            client=client,
            has_max_block=block_ms is not None,
        )


def _choice(given: Mapping[str, str], name: str, values: tuple[str, ...]) -> str:
    """One of these values, the first without the option. Raises OptionError."""
    found = given.get(name, values[0]).strip().lower()
    if found not in values:
        raise OptionError(f"option {name} is {found!r}; expected {' or '.join(map(repr, values))}")
    return found

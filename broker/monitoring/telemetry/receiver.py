"""Client telemetry of one broker (KIP-714): subscriptions, clients, and the series of what they push.

Off unless `odradek.client.telemetry.enable` is set: Apache Kafka 3.9.1 in ZooKeeper mode has none of it, and clients
push to every broker that offers to take it.
"""

from __future__ import annotations

import logging
import threading
from collections import Counter
from collections.abc import Mapping

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.monitoring.metrics import MetricsRegistry
from odradek.broker.monitoring.telemetry.clients import Clients, expiry_ms
from odradek.broker.monitoring.telemetry.otlp import OtlpError, decode
from odradek.broker.monitoring.telemetry.series import ClientSeries, Source
from odradek.broker.monitoring.telemetry.subscriptions import ClientSubscription, Subscriptions
from odradek.controller.zk.znodes import paths
from odradek.log.errors import DecompressionError, RecordTooLargeError
from odradek.log.records.compression.codecs import Codec, decompress
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.clock import Clock

logger = logging.getLogger("broker.monitoring.telemetry.receiver")

ACCEPTED_CODECS = (Codec.ZSTD, Codec.LZ4, Codec.GZIP, Codec.SNAPPY)
"""In the order of preference."""
_EXPANSION = 8
"""So many times `telemetry.max.bytes` may a push have when it is decompressed."""


class ClientTelemetry:
    """One broker's client telemetry: subscriptions, clients and pushed series.

    Methods may be called from any thread.
    """

    def __init__(self, clock: Clock, metrics: MetricsRegistry, *, max_bytes: int, max_series: int) -> None:
        self.max_bytes = max_bytes
        self.subscriptions = Subscriptions()
        self.clients = Clients(self.subscriptions, clock, max_bytes=max_bytes)
        self.series = ClientSeries(clock, max_series)
        self._lock = threading.Lock()
        self._done: Counter[str] = Counter()
        for name, value in {
            "ClientMetricsInstanceCount": lambda: len(self.clients),
            "ClientMetricsThrottleCount": lambda: self.clients.throttled,
            "ClientMetricsUnknownSubscriptionRequestCount": lambda: self.clients.unknown,
            "ClientMetricsPluginExportCount": lambda: self._done["taken"],
            "ClientMetricsPluginErrorCount": lambda: self._done["failed"],
            "SeriesCount": lambda: len(self.series),
            "DroppedPointsCount": lambda: self.series.dropped + self._done["skipped"],
        }.items():
            metrics.gauge("kafka.server", "ClientMetrics", name, value)

    def on_change(self, name: str, overrides: Mapping[str, str]) -> None:
        """Apply the full set of a subscription's configs. `name` is encoded as in its ZooKeeper path."""
        try:
            self.subscriptions.on_change(paths.desanitize(name), overrides)
        except ConfigError as error:
            logger.error("ignoring client metrics subscription %s: %s", paths.desanitize(name), error)

    def take(self, source: Source, subscription: ClientSubscription, codec: Codec, data: bytes) -> None:
        """The metrics of one push. Raises TELEMETRY_TOO_LARGE or INVALID_RECORD."""
        try:
            metrics = decode(decompress(codec, data, self.max_bytes * _EXPANSION))
        except RecordTooLargeError:
            self._count(failed=1)
            raise ApiError(ErrorCode.TELEMETRY_TOO_LARGE) from None
        except (DecompressionError, OtlpError) as error:
            self._count(failed=1)
            logger.info("cannot parse the metrics of client %s: %s", source.client_instance_id, error)
            raise ApiError(ErrorCode.INVALID_RECORD) from None
        self._count(taken=1, skipped=metrics.skipped)
        self.series.take(source, metrics.points, expiry_ms(subscription.interval_ms))

    def _count(self, **done: int) -> None:
        with self._lock:
            for what, number in done.items():
                self._done[what] += number

    def expire(self) -> None:
        """Forget clients and series that nothing was heard of for long."""
        self.clients.expire()
        self.series.expire()


def is_enabled(config: KafkaConfig) -> bool:
    return config.get_bool("odradek.client.telemetry.enable")

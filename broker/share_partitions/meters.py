"""The rates of a broker's share partitions, under Kafka's names."""

from __future__ import annotations

from odradek.broker.share_partitions.acknowledgements import AcknowledgeType
from odradek.reporting.metrics import Meter, Metrics

_GROUP = "kafka.server"


class ShareMeters:
    """The meters of a broker's share partitions. Each counts records."""

    def __init__(self, metrics: Metrics) -> None:
        self.acknowledged: dict[AcknowledgeType, Meter] = {
            kind: metrics.meter(_GROUP, "ShareGroupMetrics", "RecordAcknowledgementsPerSec", ackType=kind.name.title())
            for kind in AcknowledgeType
            if kind is not AcknowledgeType.GAP
        }
        self.lock_timeouts = metrics.meter(_GROUP, "SharePartitionMetrics", "AcquisitionLockTimeoutPerSec")

"""Where open transactions stop a read of committed records, and when that is worth a warning."""

from __future__ import annotations

import contextlib
import logging
import math

from odradek.client.admin.open_transactions import LASTING_MS, stop_notice
from odradek.network.protocol.errors import ApiError
from odradek.spark_jobs.connector.offsets.planning import Offsets
from odradek.spark_jobs.connector.offsets.resolve import TopicMetadata, latest
from odradek.spark_jobs.options.read import Partition
from odradek.timer.clock import Clock
from odradek.timer.lasting import Lasting

logger = logging.getLogger("spark_jobs.connector.offsets.open_transactions")


def warn_of(stops: Offsets) -> None:
    """Say that the read stops at these offsets, if there are any."""
    if stops:
        logger.warning("%s", stop_notice(stops, "kafka.isolation.level=read_uncommitted"))


def held_at(metadata: TopicMetadata, stable: Offsets) -> dict[Partition, int]:
    """Those of these last stable offsets at which an open transaction begins."""
    behind = [partition for partition, end in metadata.log_ends(stable).items() if end > stable[partition]]
    # A log that has only grown since has another last stable offset now.
    return {each: at for each, at in latest(metadata, behind).items() if at == stable[each]} if behind else {}


class StreamWatch:
    """Warns of the transactions that hold a stream at its start, and later of those that last, once of each."""

    def __init__(self, metadata: TopicMetadata, clock: Clock) -> None:
        self._metadata = metadata
        self._clock = clock
        self._checked_ms: int | None = None
        self._held = Lasting[tuple[Partition, int]](clock.monotonic_ms, LASTING_MS)

    def check(self, stable: Offsets) -> None:
        """Warn of transactions that hold the stream.

        Call it with the last stable offsets of each trigger. It asks the cluster at most once in `LASTING_MS`.
        """
        if self._checked_ms is not None and self._clock.monotonic_ms() - self._checked_ms < LASTING_MS:
            return
        with contextlib.suppress(ApiError):  # the planner reports a topic that was deleted meanwhile
            held = held_at(self._metadata, stable)
            warn_of(dict(self._held.new_among(held.items(), math.inf if self._checked_ms is None else None)))
        self._checked_ms = self._clock.monotonic_ms()  # read last, so that all of these have lasted by the next check

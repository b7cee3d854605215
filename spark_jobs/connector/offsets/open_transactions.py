"""Where open transactions stop a read of committed records, and when that is worth a warning."""

from __future__ import annotations

import contextlib
import logging

from odradek.client.admin.open_transactions import LASTING_MS, stop_notice
from odradek.network.protocol.errors import ApiError
from odradek.spark_jobs.connector.offsets.planning import Offsets
from odradek.spark_jobs.connector.offsets.resolve import TopicMetadata, latest
from odradek.spark_jobs.options.read import Partition
from odradek.timer.clock import Clock

logger = logging.getLogger("spark_jobs.transactions")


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
        self._seen: Offsets = {}
        self._told: Offsets = {}

    def check(self, stable: Offsets) -> None:
        """Call it with the last stable offsets of each trigger. It asks the cluster at most once in `LASTING_MS`."""
        now, is_first = self._clock.monotonic_ms(), self._checked_ms is None
        if self._checked_ms is not None and now - self._checked_ms < LASTING_MS:
            return
        self._checked_ms = now
        with contextlib.suppress(ApiError):  # the planner reports a topic that was deleted meanwhile
            held = held_at(self._metadata, stable)
            lasting = held if is_first else dict(held.items() & self._seen.items())
            warn_of(dict(lasting.items() - self._told.items()))
            self._seen, self._told = held, lasting

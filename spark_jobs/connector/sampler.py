"""Fetches a few records at given offsets, to tell their uncompressed size."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Mapping

from odradek.client.fetcher import Fetcher, FetchSettings
from odradek.frames.records.batch_table import scan_batches
from odradek.frames.records.decoder import CorruptBatchError, Decoder, next_offset_after
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.messages.fetch import PartitionData
from odradek.spark_jobs.connector.offsets.planning import NO_END
from odradek.spark_jobs.connector.offsets.sizes import Sample
from odradek.spark_jobs.options.read import Partition
from odradek.timer.clock import Clock

logger = logging.getLogger("spark_jobs.connector.sampler")

_SETTINGS = FetchSettings(partition_bytes=32 * 1024, response_bytes=512 * 1024)
_COLUMNS = ("offset", "key", "value", "headers")
_SPARSE_BATCHES = 64
"""This many batches without a record, as compaction leaves them, are typical of their neighbours. Fewer are not."""


def fetch_samples(
    client: ClusterClient, clock: Clock, starts: Mapping[Partition, int], timeout_ms: int
) -> tuple[dict[Partition, list[Sample]], list[Partition]]:
    """Return the samples at these offsets, and the partitions whose offset is out of range.

    A partition is in neither if it fails, or gives no records for that long.
    """
    fetcher = Fetcher(
        client, clock, _SETTINGS._replace(timeout_ms=timeout_ms), _sampled, on_error=lambda it: logger.info("%s", it)
    )
    found: dict[Partition, list[Sample]] = {}
    out_of_range: list[Partition] = []
    deadline = clock.monotonic_ms() + timeout_ms
    with contextlib.closing(fetcher):
        fetcher.assign({TopicPartition(*each): offset for each, offset in starts.items()}, {})
        while fetcher.positions and clock.monotonic_ms() < deadline:
            if results := next(fetcher.read()):
                found.update(results)
                deadline = clock.monotonic_ms() + timeout_ms
            out_of_range += fetcher.out_of_range
            fetcher.unassign(fetcher.out_of_range)
    return found, out_of_range


def _sampled(
    partition: TopicPartition, data: PartitionData, offset: int, stop: int | None
) -> tuple[int | None, tuple[Partition, list[Sample]] | None]:
    records = data.records if isinstance(data.records, memoryview) else memoryview(b"")
    if (following := next_offset_after(records)) is None:
        # Only the first partition of a response gets a batch that exceeds the limits, so the others ask again.
        return offset if offset < data.high_watermark else None, None
    try:
        rows = next(Decoder(*partition, offset, NO_END, _COLUMNS).decode(records), None)
    except CorruptBatchError:
        return None, None
    if rows is None:
        size = len(records) if len(scan_batches(records)) >= _SPARSE_BATCHES else 0
        return None, (partition, [Sample(offset, following, size)] if following > offset else [])
    first, last = rows["offset"][0].as_py(), rows["offset"][-1].as_py()
    gap = [Sample(offset, first, 0)] if first > offset else []
    return None, (partition, [*gap, Sample(first, last + 1, rows.nbytes)])

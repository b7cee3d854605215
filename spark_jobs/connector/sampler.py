"""Fetches records at given offsets, to tell their uncompressed size."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterator, Mapping

import pyarrow as pa

from odradek.client.fetcher import Fetcher, FetchSettings
from odradek.frames.records.decoder import CorruptBatchError, Decoder, next_offset_after
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.messages.fetch import PartitionData
from odradek.spark_jobs.connector.offsets.planning import NO_END
from odradek.spark_jobs.connector.offsets.sizes import Sample
from odradek.spark_jobs.options.read import Partition
from odradek.timer.clock import Clock

logger = logging.getLogger("spark_jobs.connector.sampler")

_COLUMNS = ("offset", "key", "value", "headers")
_SAMPLE_BYTES = 64 * 1024
"""More bytes than this are never spread evenly over several records."""


def fetch_samples(
    client: ClusterClient, clock: Clock, starts: Mapping[Partition, int], fetch_bytes: int, timeout_ms: int
) -> tuple[dict[Partition, list[Sample]], list[Partition]]:
    """Return the samples at these offsets, and the partitions whose offset is out of range.

    A partition is in neither if it fails, or gives no records for that long.
    """
    settings = FetchSettings(partition_bytes=fetch_bytes, timeout_ms=timeout_ms)
    fetcher = Fetcher(client, clock, settings, _sampled, on_error=lambda it: logger.info("%s", it))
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
        decoded = Decoder(*partition, offset, NO_END, _COLUMNS).decode(records)
        samples = [each for rows in decoded for each in _samples_of(rows)]
    except CorruptBatchError:
        return None, None
    return None, (partition, [*samples, Sample(following, 0)] if following > offset else [])


def _samples_of(rows: pa.RecordBatch) -> Iterator[Sample]:
    if (size := rows.nbytes) <= _SAMPLE_BYTES or len(rows) == 1:
        yield Sample(rows["offset"][-1].as_py() + 1, size)
    else:
        yield from _samples_of(rows[: len(rows) // 2])
        yield from _samples_of(rows[len(rows) // 2 :])

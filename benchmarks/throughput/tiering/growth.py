"""What should not grow with the history of a partition: the time to add a replica, and the broker's memory."""

from __future__ import annotations

import os
import time
from collections.abc import Sequence

from benchmarks.method.machine_load import LoadMeter
from benchmarks.method.raw_clients import MODERN, records_in
from benchmarks.method.raw_topic import RawTopic, raw_topic
from benchmarks.method.rounds import Conditions
from benchmarks.method.targets import resident_mb
from benchmarks.throughput.tiering.setup import (
    EARLIEST_LOCAL,
    LATEST_TIERED,
    Bench,
    Deployment,
    batch_of,
    peak_mb,
    producers_of,
    send,
    wait_for,
)
from odradek.network.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from tests.support.replication import partitions_of

LOCAL_SHARE = 0.01
_MIN_SEGMENT_BYTES = 1 << 20
_SMALL_SEGMENT_BYTES = 16 << 10
_MAX_WAITING_SEGMENTS = 200


def replica(bench: Bench, size: int) -> None:
    name, batch = f"new replica of {size / 1e6:,.0f} MB", batch_of(100, 10_000)
    local_bytes = int(size * LOCAL_SHARE)
    segment_bytes = max(_MIN_SEGMENT_BYTES, local_bytes // 4)
    for target, store in (("off", None), ("on", "folder")):
        configs = {"segment.bytes": str(segment_bytes)}
        if store is not None:
            configs |= {"remote.storage.enable": "true", "local.retention.bytes": str(local_bytes)}
        with (
            bench.deployed(store, brokers=2) as deployment,
            raw_topic(deployment.brokers, configs=configs, assignment=[[0]], keep=True) as topic,
        ):
            send(producers_of(topic, batch), size // len(batch))
            if store is not None:
                _wait_for_retention(deployment, topic, batch, local_bytes + segment_bytes)
            os.sync()
            meter = LoadMeter()
            with meter.watching():
                seconds = _add_replica(deployment, topic)
            copied = sum(each.stat().st_size for each in deployment.cluster.brokers[1].data.glob("load-*/*.log"))
            bench.comparison.record(name, target, [{"s": seconds, "MB copied": copied / 1e6}], Conditions.of(meter))
    bench.add_ratio(name, "s", "on", lambda seconds: seconds["off"] / seconds["on"])


def _wait_for_retention(deployment: Deployment, topic: RawTopic, batch: bytes, most_bytes: int) -> None:
    first = topic.end_offsets()[0] - most_bytes // len(batch) * records_in(batch)
    wait_for(lambda: deployment.offset(topic, EARLIEST_LOCAL) >= first, "local retention")


def _add_replica(deployment: Deployment, topic: RawTopic) -> float:
    wanted = ReassignableTopic(name=topic.name, partitions=[ReassignablePartition(replicas=[0, 1])])
    began = time.perf_counter()
    response = topic.client.call_controller(AlterPartitionReassignmentsRequest(topics=[wanted]))
    if response.error_code or response.responses[0].partitions[0].error_code:
        raise RuntimeError(f"the reassignment was refused: {response}")
    leader = deployment.cluster.brokers[0]
    wait_for(lambda: partitions_of(leader, topic.name)[0][2] == {0, 1}, "a replica in sync", interval_ms=10)
    return time.perf_counter() - began


def memory(bench: Bench, counts: Sequence[int]) -> None:
    """A segment holds one batch. The growth is counted from before the topic exists."""
    batch = batch_of(1, _SMALL_SEGMENT_BYTES - 200)
    configs = {
        "remote.storage.enable": "true",
        "segment.bytes": str(_SMALL_SEGMENT_BYTES),
        "local.retention.bytes": "0",
    }
    with bench.deployed("folder") as deployment:
        (pid,) = deployment.brokers.pids
        before_mb, sent = resident_mb(pid), 0
        with raw_topic(deployment.brokers, configs=configs, keep=True) as topic:
            producers = producers_of(topic, batch)
            for count in counts:
                while sent < count:
                    # A backlog on the disk would be measured as the memory of local segments.
                    _wait_for_offset(deployment, topic, LATEST_TIERED, sent - _MAX_WAITING_SEGMENTS // 2)
                    step = min(count - sent, _MAX_WAITING_SEGMENTS // 2)
                    send(producers, step)
                    sent += step
                _wait_for_offset(deployment, topic, EARLIEST_LOCAL, count)
                found = {"MB of growth after the uploads": resident_mb(pid) - before_mb}
                fetcher = topic.fetcher(MODERN.fetch, 0, batch)
                while fetcher.offset < count:
                    fetcher.send()
                    fetcher.receive()
                found["MB of growth after reading all"] = resident_mb(pid) - before_mb
                found["MB of growth at the peak"] = peak_mb(pid) - before_mb
                bench.add_figure(f"memory with {count:,} remote segments", "on", found)


def _wait_for_offset(deployment: Deployment, topic: RawTopic, timestamp: int, offset: int) -> None:
    wait_for(lambda: deployment.offset(topic, timestamp) >= offset, f"the upload of offset {offset}")

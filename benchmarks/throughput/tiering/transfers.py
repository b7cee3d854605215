"""Producing while segments are uploaded, and consuming from the store."""

from __future__ import annotations

import os
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from confluent_kafka import Consumer, TopicPartition

from benchmarks.method.closed_loop import reread, write
from benchmarks.method.raw_clients import MODERN, Fetcher, records_in
from benchmarks.method.raw_topic import RawTopic, raw_topic
from benchmarks.method.rounds import Found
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
from odradek.log.remote.manifest_format import load
from odradek.log.remote.reader import Reader
from odradek.log.remote.store.interface import Store
from odradek.log.remote.store.layout import clusters, part_file, places

PRODUCED = {"1 MB batches": (100, 10_000, 64 << 20), "one record of 100 B": (1, 100, 1 << 20)}
"""Records in a batch, their size, and a segment size with which a window has several uploads."""
CONSUMED = {"1 MB batches": (100, 10_000), "1 KB batches": (1, 1_000)}
DOWNLOAD_THREADS = (1, 8)
FIRST_S, QUIET_S, WAIT_S = 30.0, 5.0, 120.0
"""How long librdkafka may take for the first record, between two records, and for all."""

Range = tuple[str, int, int]


def produce(bench: Bench, seconds: float) -> None:
    with bench.deployed(None) as off, bench.deployed("folder") as on:
        for load_name, (records, size, segment_bytes) in PRODUCED.items():
            window = partial(_produce_window, batch_of(records, size), segment_bytes, seconds)
            name = f"produce {load_name}"
            bench.comparison.compare(name, {"off": partial(window, off), "on": partial(window, on)})
            bench.add_ratio(name, "MB/s", "on", lambda rates: rates["on"] / rates["off"])


def _produce_window(batch: bytes, segment_bytes: int, seconds: float, deployment: Deployment) -> Found:
    """An uploader that falls behind costs less, so the share that it has reached is reported too."""
    brokers, is_tiered = deployment.brokers, deployment.store is not None
    configs = {"segment.bytes": str(segment_bytes), "remote.storage.enable": str(is_tiered).lower()}
    with raw_topic(brokers, configs=configs, assignment=[[0]]) as topic:
        producers = producers_of(topic, batch)
        used, began = brokers.cpu_seconds(), time.perf_counter()
        count = write(producers, seconds)
        took, used = time.perf_counter() - began, brokers.cpu_seconds() - used
        uploaded = deployment.offset(topic, LATEST_TIERED) + 1
        topic.verify()
    wait_for(lambda: not deployment.data_keys(), "the deletion of the topic's objects")
    found = {"MB/s": count * len(batch) / took / 1e6, "CPU s/GB": used / (count * len(batch)) * 1e9}
    return found | {"% uploaded in the window": 100 * uploaded / (count * records_in(batch))}


def consume(bench: Bench, size: int, seconds: float, store: str) -> None:
    with bench.deployed(store) as deployment:
        before_mb = resident_mb(deployment.brokers.pids[0])
        for load_name, shape in CONSUMED.items():
            batch = batch_of(*shape)
            _consume(bench, deployment, f"consume {load_name}, {store}", batch, max(2, size // len(batch)), seconds)
        grown_mb = peak_mb(deployment.brokers.pids[0]) - before_mb
        bench.add_figure(f"consume, {store}", "remote", {"MB of memory growth at the peak": grown_mb})


def _consume(bench: Bench, deployment: Deployment, name: str, batch: bytes, batches: int, seconds: float) -> None:
    """The raw client does nothing with the records, so it shows the broker's limit. librdkafka is a real consumer."""
    brokers, store, end = deployment.brokers, deployment.store, batches * records_in(batch)
    assert store is not None
    segments = {"segment.bytes": str(max(2 << 20, min(128 << 20, batches * len(batch) // 4)))}
    tiered = {**segments, "remote.storage.enable": "true", "local.retention.bytes": "0"}
    with raw_topic(brokers, configs=segments) as local, raw_topic(brokers, configs=tiered) as remote:
        topics = {"local": local, "remote": remote}
        for topic in topics.values():
            send(producers_of(topic, batch), batches)
        wait_for(lambda: deployment.offset(remote, EARLIEST_LOCAL) == end, "the upload of every record")
        os.sync()
        ranges = _chunk_ranges(store, remote.name)
        downloads = {f"download x{each}": partial(_download, store, ranges, each, seconds) for each in DOWNLOAD_THREADS}
        raw = {
            target: partial(_read_raw, deployment, topic.fetcher(MODERN.fetch, 0, batch), batch, end, seconds)
            for target, topic in topics.items()
        }
        bench.comparison.compare(f"{name}, raw client", {**downloads, **raw})
        real = {target: partial(_read, deployment, topic, batch, end) for target, topic in topics.items()}
        bench.comparison.compare(f"{name}, librdkafka", real)
    rates = bench.comparison.outcome.workloads[f"{name}, raw client"]["MB/s"]
    download = max(rates[each].median for each in downloads)
    for client in ("raw client", "librdkafka"):
        bench.add_ratio(
            f"{name}, {client}", "MB/s", "remote", lambda each: each["remote"] / min(each["local"], download)
        )


def _chunk_ranges(store: Store, topic: str) -> list[Range]:
    (place,) = places(store, clusters(store)[0], topic)
    loaded, reader = load(store, place), Reader(store)
    assert loaded is not None
    return [
        (place.key(segment.name, part_file(chunk.part)), chunk.position, chunk.size)
        for segment in loaded.manifest.segments
        for chunk in reader.index(place, segment).chunks
    ]


def _download(store: Store, ranges: list[Range], threads: int, seconds: float) -> Found:
    """The requests that the broker sends, without checksums and without a consumer."""
    began = time.perf_counter()

    def download(position: int) -> int:
        size = 0
        while time.perf_counter() - began < seconds:
            size += len(store.get_range(*ranges[position % len(ranges)]))
            position += threads
        return size

    with ThreadPoolExecutor(threads) as pool:
        return {"MB/s": sum(pool.map(download, range(threads))) / (time.perf_counter() - began) / 1e6}


def _read_raw(deployment: Deployment, fetcher: Fetcher, batch: bytes, end: int, seconds: float) -> Found:
    used, began = deployment.brokers.cpu_seconds(), time.perf_counter()
    size = reread([fetcher], {0: end}, seconds) // records_in(batch) * len(batch)
    return _rates(size, time.perf_counter() - began, deployment.brokers.cpu_seconds() - used)


def _read(deployment: Deployment, topic: RawTopic, batch: bytes, end: int) -> Found:
    used = deployment.brokers.cpu_seconds()
    seconds = _time_librdkafka(deployment.brokers.bootstrap, topic.name, end)
    return _rates(end // records_in(batch) * len(batch), seconds, deployment.brokers.cpu_seconds() - used)


def _time_librdkafka(bootstrap: str, topic: str, count: int) -> float:
    """The seconds from the first record to the last. Raises RuntimeError when fewer than `count` records come."""
    settings = {"group.id": "tiering", "enable.auto.commit": False, "queued.min.messages": 1_000_000}
    reader = Consumer({"bootstrap.servers": bootstrap, "fetch.queue.backoff.ms": 1, **settings})
    try:
        reader.assign([TopicPartition(topic, 0, 0)])
        got = len(reader.consume(1, FIRST_S))
        began = heard = time.monotonic()
        while got < count:
            new = len(reader.consume(10_000, 0.1))
            now = time.monotonic()
            heard = now if new else heard
            got += new
            if now - heard > QUIET_S or now - began > WAIT_S:
                raise RuntimeError(f"only {got} of {count} records came")
        return time.monotonic() - began
    finally:
        reader.close()


def _rates(size: int, seconds: float, cpu_s: float) -> Found:
    return {"MB/s": size / seconds / 1e6, "CPU s/GB": cpu_s / size * 1e9}

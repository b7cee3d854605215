"""The matrix's latency: from sending a record of 50 bytes to receiving it on another connection.

The producer is idempotent and has acks=all. The fetch has a session, and has waited for a millisecond.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from benchmarks.method.closed_loop import end_to_end
from benchmarks.method.raw_clients import MODERN
from benchmarks.method.raw_comparison import Window, Workload
from benchmarks.method.raw_topic import Brokers, raw_topic
from benchmarks.method.rounds import Found, percentile
from tests.support.wire import batch

BATCH = bytes(batch([bytes(50)]))


@contextmanager
def _delivering(brokers: Brokers) -> Iterator[Window]:
    with raw_topic(brokers) as topic:
        producer = topic.producer(MODERN.produce, 0, BATCH, -1, idempotent=True)
        fetcher = topic.fetcher(MODERN.fetch, 0, BATCH)

        def window(seconds: float) -> Found:
            used = brokers.cpu_seconds()
            took = end_to_end(producer, fetcher, seconds)
            used = brokers.cpu_seconds() - used
            topic.verify()
            latency = {f"ms, p{percent}": percentile(took, percent) for percent in (50, 99)}
            return {**latency, "CPU us/request": used / len(took) * 1e6}

        yield window


LATENCY = Workload("end-to-end latency", "fetch", _delivering)

"""Rate, server CPU and latency of requests that carry one 50-byte record or one offset.

    python -m benchmarks.throughput.small_requests [--quick] [--json] [--targets odradek,kafka] [--rounds N]
        [--only TEXT] [--seconds S] [--warm-up S] [--spare S]

Every connection has one request in flight. `classic` clients send Produce 7 with acks=1, OffsetCommit 7 and Fetch 11.
`modern` clients are idempotent and send Produce 11 with acks=all, OffsetCommit 9 and Fetch 17 with a session.
Every response is checked, and after every window the end offsets must equal the number of acknowledged records.

CPU is that of all brokers for one acknowledged request, including the fetches that it causes. Latency is from sending
a record to receiving it on another connection, whose fetch has waited for a millisecond. With tailing consumers, the
rate counts records that were acknowledged and delivered to every consumer.

A full run takes about nine minutes, most of it to warm Kafka. With `--targets odradek` it takes under two.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from benchmarks.method.closed_loop import end_to_end, write
from benchmarks.method.raw_clients import CLASSIC, MODERN, Fetcher, Producer, Versions, Writer
from benchmarks.method.raw_comparison import KINDS, Window, Workload, compare_all, kinds_of
from benchmarks.method.raw_topic import Brokers, RawTopic, raw_topic
from benchmarks.method.rounds import Comparison, Found, limits_of, parser_of, percentile, report
from tests.support.wire import batch

ROUNDS = 5
SECONDS, QUICK_SECONDS = 1.0, 0.3
SPARE_S = 50.0
BATCH = bytes(batch([bytes(50)]))


def _producer(topic: RawTopic, versions: Versions, partition: int, tls: bool = False) -> Producer:
    modern = versions is MODERN
    return topic.producer(versions.produce, partition, BATCH, -1 if modern else 1, idempotent=modern, tls=tls)


def _rate(
    brokers: Brokers, topic: RawTopic, writers: Sequence[Writer], tailing: Sequence[Fetcher], seconds: float
) -> Found:
    used, began = brokers.cpu_seconds(), time.perf_counter()
    count = write(writers, seconds, tailing)
    took, used = time.perf_counter() - began, brokers.cpu_seconds() - used
    topic.verify()
    return {"requests/s": count / took, "CPU us/request": used / count * 1e6}


@contextmanager
def producing(
    versions: Versions, connections: int, partitions: int, brokers: Brokers, *, tls: bool = False, consumers: int = 0
) -> Iterator[Window]:
    """Every broker has a replica of every partition."""
    with raw_topic(brokers, partitions, len(brokers.pids)) as topic:
        producers = [_producer(topic, versions, number % partitions, tls) for number in range(connections)]
        tailing = [topic.fetcher(versions.fetch, 0, BATCH) for _ in range(consumers)]
        for each in tailing:
            each.send()
        yield partial(_rate, brokers, topic, producers, tailing)


@contextmanager
def committing(versions: Versions, groups: int, brokers: Brokers) -> Iterator[Window]:
    with raw_topic(brokers) as topic:
        committers = [topic.committer(versions.offset_commit, f"{topic.name}-{number}") for number in range(groups)]
        yield partial(_rate, brokers, topic, committers, ())


@contextmanager
def delivering(versions: Versions, brokers: Brokers) -> Iterator[Window]:
    with raw_topic(brokers) as topic:
        producer, fetcher = _producer(topic, versions, 0), topic.fetcher(versions.fetch, 0, BATCH)

        def window(seconds: float) -> Found:
            used = brokers.cpu_seconds()
            took = end_to_end(producer, fetcher, seconds)
            used = brokers.cpu_seconds() - used
            topic.verify()
            latency = {f"ms, p{percent}": percentile(took, percent) for percent in (50, 99)}
            return {**latency, "CPU us/request": used / len(took) * 1e6}

        yield window


WORKLOADS = (
    Workload("classic produce, 100 connections, 1 partition", "produce", partial(producing, CLASSIC, 100, 1)),
    Workload("classic produce, 100 connections, 20 partitions", "produce", partial(producing, CLASSIC, 100, 20)),
    Workload("classic produce, 1 connection", "produce", partial(producing, CLASSIC, 1, 1)),
    Workload("classic offset commits, 8 groups", "commit", partial(committing, CLASSIC, 8)),
    Workload("modern offset commits, 8 groups", "commit", partial(committing, MODERN, 8)),
    Workload("modern produce, 100 connections, 1 partition", "idempotent", partial(producing, MODERN, 100, 1)),
    Workload("modern produce, 100 connections, 20 partitions", "idempotent", partial(producing, MODERN, 100, 20)),
    # Before the latency workloads, which send too few fetches to get a JVM's fetch path compiled.
    Workload("modern produce, 100 tailing consumers", "fetch", partial(producing, MODERN, 100, 1, consumers=100)),
    Workload("modern end-to-end latency", "fetch", partial(delivering, MODERN), length=2),
    Workload("classic end-to-end latency", "fetch", partial(delivering, CLASSIC), length=2),
    Workload("modern produce, TLS, 20 partitions", "TLS", partial(producing, MODERN, 100, 20, tls=True)),
    Workload("modern produce, 3 replicas, 20 partitions", "replicas", partial(producing, MODERN, 100, 20), brokers=3),
)


def main() -> None:
    """Run it from the command line."""
    parser = parser_of(__doc__, spare=SPARE_S)
    parser.add_argument("--targets", type=kinds_of, default=KINDS, help="comma-separated, of odradek, kafka")
    parser.add_argument("--seconds", type=float, help=f"the length of a window ({SECONDS:g})")
    options = parser.parse_args()
    workloads = [each for each in WORKLOADS if options.only in each.name]
    if not workloads:
        parser.error(f"no workload contains {options.only!r}: {'; '.join(each.name for each in WORKLOADS)}")
    comparison = Comparison(options.rounds or (1 if options.quick else ROUNDS), limits_of(options))
    seconds = options.seconds or (QUICK_SECONDS if options.quick else SECONDS)
    compare_all(comparison, workloads, options.targets, seconds)
    report(comparison.outcome, options.json)


if __name__ == "__main__":
    main()

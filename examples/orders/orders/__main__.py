"""Runs the whole pipeline, and compares its totals with the orders that were sent."""

import argparse
import json
import tempfile
import time
import uuid
from collections import Counter
from concurrent.futures import Future
from contextlib import ExitStack, closing
from datetime import timedelta
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
from odradek import Cluster

from orders import revenue, service
from orders.java import require_java
from orders.producer import BAD, FINAL, SAMPLES, send
from orders.topics import FILE, Topics

Row = tuple[str, str, int]  # minute, country, cents
STARTED = time.monotonic()


def say(text: str) -> None:
    print(f"{time.monotonic() - STARTED:3.0f} s  {text}", flush=True)


def read(topics: Topics, topic: str, count: int, serving: Future[None] | None = None) -> list[bytes]:
    """The committed values of a topic. Waits up to two minutes for `count` of them, and a second for any surplus."""
    with closing(Consumer({**topics.client_config, "group.id": "reader", "enable.auto.commit": False})) as consumer:
        partitions = consumer.list_topics(topic).topics[topic].partitions
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in partitions])
        values: list[bytes] = []
        deadline = time.monotonic() + 120
        while (message := consumer.poll(1)) is not None or len(values) < count:
            if serving is not None and serving.done():
                serving.result()  # This raises the service's error.
            if time.monotonic() > deadline:
                raise TimeoutError(f"{topic} has {len(values)} of {count} records")
            if message is not None and message.error() is None:
                values.append(message.value() or b"")
        return values


def expected_rows() -> list[Row]:
    totals: Counter[tuple[str, str]] = Counter()
    for order in SAMPLES:
        totals[f"{order.at:%Y-%m-%d %H:%M}", order.country] += order.cents
    return [(*window, cents) for window, cents in totals.items()]


def compare(**columns: list[Row]) -> None:
    """Print the totals side by side, and exit with an error if they differ."""
    print(f"\n{'minute':18}country", *(f"{name:>8}" for name in columns))
    for window in sorted({row[:2] for rows in columns.values() for row in rows}):
        cells = (",".join(str(row[2]) for row in rows if row[:2] == window) or "-" for rows in columns.values())
        print(f"{window[0]:18}{window[1]:7}", *(f"{cell:>8}" for cell in cells))
    if len({tuple(sorted(rows)) for rows in columns.values()}) > 1:
        raise SystemExit("\nThe totals differ.")
    print("\nThe totals are equal.")


def run(topics: Topics, directory: Path, cluster: Cluster | None) -> None:
    values, half = [order.to_json() for order in SAMPLES], len(SAMPLES) // 2
    with service.running(topics) as serving, revenue.session() as spark:
        queries = revenue.start(spark, topics, directory)
        say("The service and the Spark job are running.")
        send(topics, values[:half] + BAD)
        read(topics, topics.accepted, half, serving)
        for query in queries:
            query.processAllAvailable()
        say(f"Sent {half} orders and {len(BAD)} bad ones, and Spark has caught up.")

        if cluster is not None:
            cluster.kill(leader := cluster.leader(topics.placed, 0))
            say(f"Killed broker {leader}, the leader of {topics.placed}-0.")
        send(topics, values[half:])
        say(f"Sent {len(values) - half} more orders.")
        accepted = read(topics, topics.accepted, len(values), serving)
        rejected = read(topics, topics.dead_letters, len(BAD), serving)
        say(f"The service has accepted {len(accepted)} orders, and written {len(rejected)} dead letters.")
        if sorted(rejected) != sorted(BAD):
            raise SystemExit("The dead letters differ from the bad orders.")

        send(topics, [FINAL.to_json()])
        read(topics, topics.accepted, len(values) + 1, serving)
        for query in queries:
            revenue.wait_for_windows(query, SAMPLES[-1].at + timedelta(minutes=1))
            query.stop()
        say("A final order has closed the windows.")
        table = [(row.minute, row.country, row.cents) for row in spark.read.parquet(f"{directory}/revenue").collect()]
    sent = expected_rows()
    records = map(json.loads, read(topics, topics.revenue, len(sent)))
    compare(sent=sent, topic=[(each["minute"], each["country"], each["cents"]) for each in records], table=table)


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m orders", description=__doc__)
    parser.add_argument("address", nargs="?", help="HOST:PORT of a running cluster, in place of a temporary one")
    address = parser.parse_args().address
    require_java()
    with ExitStack() as stack:
        if address is None:
            cluster = stack.enter_context(Cluster(brokers=3, cluster_file=FILE))
            topics = Topics(cluster.bootstrap_servers)
            say("Started three brokers.")
        else:
            cluster, topics = None, Topics(address, f"orders-{uuid.uuid4().hex[:6]}")
            say(f"Using new topics, {topics.placed}*, on {address}.")
            topics.create()
        run(topics, Path(stack.enter_context(tempfile.TemporaryDirectory())), cluster)


if __name__ == "__main__":
    main()

"""Quix Streams: each account's running total, exactly once, in RocksDB with a changelog. Argument: the brokers."""

import sys

from quixstreams import Application


def add(amount, state):
    total = state.get("total", 0) + amount
    state.set("total", total)
    return total


application = Application(
    broker_address=sys.argv[1],
    consumer_group="totals",
    auto_offset_reset="earliest",
    processing_guarantee="exactly-once",
    commit_interval=0.5,
)
orders = application.dataframe(application.topic("orders"))
orders.apply(add, stateful=True).to_topic(application.topic("results"))
application.run()

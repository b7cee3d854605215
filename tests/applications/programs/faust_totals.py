"""Faust: each account's running total in a table with a changelog, at least once. Argument: the brokers."""

import sys

import faust

brokers = sys.argv.pop().split(",")
app = faust.App(
    "totals",
    broker=[f"kafka://{address}" for address in brokers],
    web_enabled=False,
    topic_partitions=3,
    topic_replication_factor=len(brokers),
    broker_commit_interval=0.5,
)
orders = app.topic("orders", key_type=str, key_serializer="raw", value_serializer="json")
results = app.topic("results", key_type=str, key_serializer="raw", value_serializer="json")
accounts = app.Table("accounts", default=lambda: (0, 0))


@app.agent(orders)
async def add(stream):
    async for account, amount in stream.items():
        last, total = accounts[account]
        # An account's amounts increase, which identifies an order that is delivered again.
        if amount > last:
            accounts[account] = (amount, total + amount)
            await results.send(key=account, value=total + amount)


sys.argv += ["worker", "--loglevel=info", "--without-web"]
app.main()

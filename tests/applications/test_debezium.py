"""Debezium captures a PostgreSQL table exactly once: its snapshot, then inserts, updates and deletes."""

import json

from tests.applications.connect import Worker
from tests.applications.packages import jars
from tests.applications.postgres import USER, Postgres
from tests.applications.records import by_key, create_topics
from tests.support.cluster import HOST

TOPIC = "shop.public.orders"
SNAPSHOT = range(-20, 0)


def change(number):
    """The row, the statement and the expected event of a change. Each row is inserted, updated and deleted."""
    row, step = divmod(number - 1, 3)
    return row, *(
        (f"INSERT INTO orders VALUES ({row}, {number})", ("c", {"id": row, "amount": number})),
        (f"UPDATE orders SET amount = {number} WHERE id = {row}", ("u", {"id": row, "amount": number})),
        (f"DELETE FROM orders WHERE id = {row}", ("d", None)),
    )[step]


def parse_event(value):
    event = json.loads(value)
    return event["op"], event["after"]


def test_changes_of_a_table(job):
    database = Postgres(job)
    database.run("CREATE TABLE orders (id integer PRIMARY KEY, amount integer)")
    database.run("INSERT INTO orders VALUES " + ", ".join(f"({row}, 0)" for row in SNAPSHOT))
    create_topics(job.cluster, TOPIC)
    plugins = job.directory / "plugins"
    plugins.mkdir()
    (plugins / "debezium").symlink_to(jars("debezium"))
    worker = Worker(job, "connect-4", {"plugin.path": plugins})
    config = {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "exactly.once.support": "required",
        "database.hostname": HOST,
        "database.port": str(database.port),
        "database.user": USER,
        "database.dbname": "postgres",
        "plugin.name": "pgoutput",
        "topic.prefix": "shop",
        "tombstones.on.delete": "false",
        "openlineage.integration.enabled": "false",
        "value.converter": "org.apache.kafka.connect.json.JsonConverter",
        "value.converter.schemas.enable": "false",
    }
    worker.create("shop", config)
    results = job.results(TOPIC)
    job.wait(lambda: results.count() == len(SNAPSHOT), "the snapshot")

    def write(numbers):
        database.run("; ".join(statement for _, statement, _ in map(change, numbers)))

    job.run_through_a_kill(write, results, worker.transaction_coordinator("shop"))
    assert worker.task_states("shop") == ["RUNNING"]
    job.stop()
    events = [(row, ("r", {"id": row, "amount": 0})) for row in SNAPSHOT]
    events += [(row, event) for row, _, event in map(change, range(1, job.written + 1))]
    assert results.by_key(parse_event) == by_key((f"Struct{{id={row}}}", event) for row, event in events)

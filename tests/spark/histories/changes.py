"""Histories of a database table, its change events, and the `--debezium` job. The model is the database itself.

Each partition lags by itself, so the events of one key or one statement may be read in any batches.
"""

import base64
import json
import random
from decimal import Decimal
from typing import NamedTuple

from confluent_kafka import Producer

from tests.spark.histories.generate import PARTITIONS, SLIPS, STEPS, Round
from tests.spark.histories.slips import run_with
from tests.spark.tables import committed_records, read_table, table_command
from tests.spark.topics import make_topic

UNCHANGED = "__debezium_unavailable_value"
_STATEMENTS, _KEYS = 40, 5


class Database:
    """A table, and the records that Debezium writes for it, by partition."""

    def __init__(self, chance):
        self._chance = chance
        self.rows, self.partitions, self.rejected = {}, [[] for _ in range(PARTITIONS)], 0
        self.key, self.scale, self.has_flag = "id", 2, False
        self._lsn, self._time_ms, self._shift = 1000, 1_700_000_000_000, 0

    def change(self):
        """One random statement."""
        self._lsn, self._time_ms = self._lsn + 2, self._time_ms + self._chance.choice((0, 5))
        key, other = self._chance.sample(range(_KEYS), 2)
        draw = self._chance.random()
        if key not in self.rows:
            self._write("c", key)
        elif draw < 0.2:
            self._delete(key)
        elif draw < 0.45 and other not in self.rows:
            self.rows[other] = self._delete(key, [("__debezium.newkey", self._key(other))])
            self.rows[other]["left"] = [*self.rows[other]["left"], (key, self._shift)]
            self._write("c", other, keeps_body=True)
        else:
            if draw > 0.85:
                self._write("u", key, keeps_body=draw > 0.93, day=2**31 - 1)
                self._lsn += 2
            self._write("u", key, keeps_body=draw > 0.55)

    def rename_key(self):
        self.key = "order_id"

    def widen(self):
        self.scale = 4

    def add_column(self):
        self.has_flag = True

    def repartition(self):
        self._shift = 1

    def restore(self):
        """Positions start again. The odd ones are new."""
        self._lsn, self._time_ms = 1, self._time_ms + 60_000

    def truncate(self):
        self._lsn += 2
        self.rows.clear()
        self._send(None, "t", None)

    def _write(self, op, key, keeps_body=False, day=1):
        """A row with an impossible `day` is rejected. Its body may be lost, but must not be replaced by an old one."""
        old, unscaled = self.rows.get(key, {}), self._chance.randrange(10**6)
        row = {
            "body": old["body"] if keeps_body else f"body {self._lsn}",
            "price": Decimal(unscaled).scaleb(-self.scale),
        }
        row |= {"may_lack": old["may_lack"] if keeps_body else day != 1, "flag": self.has_flag or None}
        row["left"] = old["left"] if keeps_body else []
        self.rows[key], self.rejected = row, self.rejected + (day != 1)
        for each in self.rows.values():  # a key's next row may replace it before the change of its key is read
            each["may_lack"] |= any(left == key and shift != self._shift for left, shift in each["left"])
        price = base64.b64encode(unscaled.to_bytes(4)).decode()
        after = {self.key: key, "body": UNCHANGED if keeps_body else row["body"], "price": price, "day": day}
        self._send(key, op, after | {"_deleted": True} if self.has_flag else after)

    def _delete(self, key, headers=()):
        self._send(key, "d", None, headers)
        self._partition(key).append((self._key(key), None, list(headers)))
        return self.rows.pop(key)

    def _send(self, key, op, after, headers=()):
        decimal = {"name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": str(self.scale)}}
        types = {self.key: {"type": "int32"}, "body": {"type": "string"}, "price": {"type": "bytes", **decimal}}
        types |= {"day": {"type": "int32", "name": "io.debezium.time.Date"}}
        types |= {"_deleted": {"type": "boolean"}} if self.has_flag else {}
        row = {"type": "struct", "fields": [{"field": name, **each} for name, each in types.items()]}
        schema = {"type": "struct", "fields": [{**row, "field": "before"}, {**row, "field": "after"}]}
        payload = {"op": op, "after": after, "source": {"table": "t", "lsn": self._lsn, "ts_ms": self._time_ms}}
        value = json.dumps({"schema": schema, "payload": payload}).encode()
        self._partition(key or 0).append((None if key is None else self._key(key), value, list(headers)))

    def _key(self, key):
        return json.dumps({self.key: key}).encode()

    def _partition(self, key):
        return self.partitions[(key + self._shift) % PARTITIONS]


class ChangeHistory(NamedTuple):
    """The messages of a round are (partition, key, value, headers)."""

    seed: int
    table: str
    database: Database
    rounds: list
    format: str = "debezium"
    upsert: bool = True


def change_history(seed):
    chance = random.Random(seed)
    database = Database(chance)
    rare = ["rename_key", "widen", "add_column", "repartition", "restore", "truncate"]
    planned = dict(zip(chance.sample(range(5, _STATEMENTS - 8), 4), chance.sample(rare, 4), strict=True))
    for number in range(_STATEMENTS):
        getattr(database, planned.get(number, "change"))()
    cuts = [[0, *sorted(chance.sample(range(1, len(each)), 2)), len(each)] for each in database.partitions]
    rounds = []
    for number in range(3):
        parts = (each[at[number] : at[number + 1]] for each, at in zip(database.partitions, cuts, strict=True))
        messages = [(partition, *each) for partition, part in enumerate(parts) for each in part]
        crash = chance.choice(STEPS) if number < 2 and chance.random() < 0.25 else None
        slip = chance.choice([None, None, *SLIPS[: 4 if number else 1]])
        rounds.append(Round(messages, "keep", crash, False, None if crash else slip))
    return ChangeHistory(seed, ("delta", "iceberg")[seed % 2], database, rounds)


def play_changes(history, cluster, job, directory):
    """Returns the numbers of rows and dead letters."""
    topic, dead, path = make_topic(cluster, PARTITIONS), make_topic(cluster, 1), directory / "table"
    plain = table_command(cluster, history.table, path, topic, "--dead-letter-topic", dead, "--no-compact")
    command, chance, names = [*plain, "--debezium"], random.Random(history.seed), set()
    command += ["--widen-columns" if history.seed % 4 < 2 else "--sibling-columns"]
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
    for each in history.rounds:
        for partition, key, value, headers in each.messages:
            producer.produce(topic, value, key, partition, headers=headers, timestamp=chance.randrange(2**40, 2**41))
            names |= json.loads(key or "{}").keys()
        assert producer.flush(60) == 0
        if len(names) > 1 and "--rename-key" not in command:
            assert "add --rename-key OLD=NEW" in job().fail(*command)
            command += ["--rename-key", "id=order_id"]
        if each.crash:
            job().crash(each.crash, *command)
        else:
            wrong = [[*plain, "--upsert"], [*command, "--unavailable-value", "?"], [*command, "--id-columns", "body"]]
            run_with(each.slip, job(), history.table, path, command, wrong * _has_columns(history, path), chance)
    _compare(read_table(history.table, path).to_pylist(), history)
    assert len(committed_records(cluster, dead)) == history.database.rejected
    return len(history.database.rows), history.database.rejected


def _has_columns(history, path):
    return path.exists() and "body" in read_table(history.table, path).column_names


def _compare(rows, history):
    def one(row, *names):
        (value,) = [row[name] for name in names if row.get(name) is not None] or [None]
        return value

    found = [(one(row, "id", "order_id"), row) for row in rows]
    assert sorted(key for key, _ in found) == sorted(history.database.rows), found
    for key, row in found:
        expected = history.database.rows[key]
        flag = row.get("_deleted_" if history.table == "iceberg" else "_deleted")
        assert (one(row, "price", "price__decimal"), flag) == (expected["price"], expected["flag"]), (row, expected)
        body = row["body"], row["_kafka_change"]["unavailable"]
        assert body == (expected["body"], []) or (expected["may_lack"] and body == (None, ["body"])), (row, expected)

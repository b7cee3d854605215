"""A PostgreSQL table with a column of each type, random changes to it, and its rows as a lake table must have them."""

import json
import random
import struct
import uuid
from datetime import date, datetime, timedelta
from decimal import Decimal

from tests.applications.connect import Worker
from tests.applications.packages import jars
from tests.applications.postgres import USER, Postgres
from tests.support.cluster import HOST


def number(rng, digits, scale=0):
    return Decimal(f"{rng.randrange(1 - 10**digits, 10**digits)}E-{scale}")


def moment(rng):
    return datetime(1, 1, 2) + timedelta(days=rng.randrange(3_650_000), microseconds=rng.randrange(86_400 * 10**6))


def array(items):
    return "{" + ",".join(map(str, items)) + "}"


def large(rng):
    """Enough random text for PostgreSQL to store it outside the row."""
    return rng.randbytes(2000).hex()


def same(value):
    return value


def each_of(convert):
    return lambda values: [None if each is None else convert(each) for each in values]


# By name: the type, a random value, and the lake table's value for PostgreSQL's JSON.
SMALL = {
    "tiny": ("smallint", lambda rng: number(rng, 4), same),
    "big": ("bigint", lambda rng: number(rng, 18), same),
    "flag": ("boolean", lambda rng: rng.random() < 0.5, same),
    "single": ("real", lambda rng: number(rng, 5, 3), lambda n: struct.unpack("f", struct.pack("f", n))[0]),
    "wide": ("double precision", lambda rng: rng.choice([rng.random(), "Infinity"]), float),
    "price": ("numeric(12,2)", lambda rng: number(rng, 12, 2), Decimal),
    "huge": ("numeric(50,5)", lambda rng: number(rng, 50, 5), str),
    "free": ("numeric", lambda rng: f"{rng.randrange(10**45)}.{rng.randrange(1000)}1", str),
    "label": ("varchar(20) DEFAULT 'none'", lambda rng: rng.choice(["", "žluť", 'a "b"\\', "😀"]), same),
    "mood": ("mood", lambda rng: rng.choice(["calm", "glad"]), same),
    "day": ("date", lambda rng: moment(rng).date(), date.fromisoformat),
    "clock": ("time", lambda rng: moment(rng).time(), same),
    "zoned_clock": ("timetz", lambda rng: f"{moment(rng):%H:%M:%S}+00", lambda text: text.replace("+00", "Z")),
    "local": ("timestamp", moment, datetime.fromisoformat),
    "millis": ("timestamp(3)", moment, datetime.fromisoformat),
    "instant": ("timestamptz", lambda rng: f"{moment(rng).replace(2026, 3, 1)}+05:30", datetime.fromisoformat),
    "span": ("interval", lambda rng: f"{rng.randrange(60)} seconds", lambda text: int(text[-2:]) * 10**6),
    "token": ("uuid", lambda rng: uuid.UUID(int=rng.getrandbits(128)), same),
    "prices": ("numeric(6,2)[]", lambda rng: array([number(rng, 6, 2), "NULL"]), each_of(Decimal)),
    "days": ("date[]", lambda rng: array([moment(rng).date()] * rng.randrange(3)), each_of(date.fromisoformat)),
}
LARGE = {
    "body": ("text", large, same),
    "document": ("jsonb", lambda rng: json.dumps({"text": large(rng)}), json.dumps),
    "blob": ("bytea", lambda rng: f"\\x{large(rng)}{large(rng)}", lambda text: bytes.fromhex(text[2:])),
    "words": ("text[]", lambda rng: array([large(rng), "x"]), same),
    "counts": ("integer[]", lambda rng: array(number(rng, 9) for _ in range(800)), same),
    "totals": ("bigint[]", lambda rng: array(number(rng, 18) for _ in range(400)), same),
    "tokens": ("uuid[]", lambda rng: array(uuid.UUID(int=rng.getrandbits(128)) for _ in range(200)), same),
}


class ChangingTable:
    """The table `items`. Its key is `id`, of which `MARKER` and above mark the end of a round of changes."""

    MARKER = 1_000_000

    def __init__(self, job, seed):
        self._job, self._rng = job, random.Random(seed)
        self._columns, self._ids, self._marker = SMALL | LARGE, [], self.MARKER
        self._worker = None
        self.database = Postgres(job)
        columns = ", ".join(f"{name} {kind}" for name, (kind, _, _) in self._columns.items())
        self.database.run(f"CREATE TYPE mood AS ENUM ('calm', 'glad'); CREATE TABLE items (id serial, {columns})")
        self.database.run("ALTER TABLE items ADD PRIMARY KEY (id)")

    def capture(self, name, *, schemas=True):
        """Start a connector, and return its topic."""
        if self._worker is None:
            plugins = self._job.directory / "plugins"
            plugins.mkdir()
            (plugins / "debezium").symlink_to(jars("debezium"))
            one_copy = {f"{each}.storage.replication.factor": 1 for each in ("config", "offset", "status")}
            few = {f"{each}.storage.partitions": 1 for each in ("offset", "status")}
            self._worker = Worker(self._job, "connect-4", {"plugin.path": plugins, **one_copy, **few})
        config = {
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "database.hostname": HOST,
            "database.port": str(self.database.port),
            "database.user": USER,
            "database.dbname": "postgres",
            "plugin.name": "pgoutput",
            "slot.name": name,
            "topic.prefix": name,
            "skipped.operations": "none",
            "openlineage.integration.enabled": "false",
        }
        for part in ("key", "value"):
            config[f"{part}.converter"] = "org.apache.kafka.connect.json.JsonConverter"
            config[f"{part}.converter.schemas.enable"] = str(schemas).lower()
            config[f"{part}.converter.replace.null.with.default"] = "false"
        topic = f"{name}.public.items"
        self._job.cluster.create_topic(topic, [[0]] * 3, min_isr=2)
        self._worker.create(name, config)
        return topic

    def _value(self, name):
        return "NULL" if self._rng.random() < 0.15 else f"'{self._columns[name][1](self._rng)}'"

    def _new_id(self):
        """Few ids, so that those of deleted rows return."""
        return self._rng.choice([each for each in range(len(self._ids) + 5) if each not in self._ids])

    def insert(self):
        self._ids.append(self._new_id())
        self.database.run(f"INSERT INTO items VALUES ({self._ids[-1]}, {', '.join(map(self._value, self._columns))})")

    def update(self):
        names = self._rng.sample(list(self._columns), 3)
        changes = ", ".join(f"{name} = {self._value(name)}" for name in names)
        self.database.run(f"UPDATE items SET {changes} WHERE id = {self._rng.choice(self._ids)}")

    def change_key(self):
        self._ids.append(self._new_id())
        old = self._ids.pop(self._rng.randrange(len(self._ids) - 1))
        self.database.run(f"UPDATE items SET id = {self._ids[-1]} WHERE id = {old}")

    def delete(self):
        self.database.run(f"DELETE FROM items WHERE id = {self._ids.pop(self._rng.randrange(len(self._ids)))}")

    def truncate(self):
        self._ids.clear()
        self.database.run("TRUNCATE items")

    def add_column(self):
        name = f"added_{len(self._columns)}"
        self._columns[name] = self._rng.choice([SMALL["price"], SMALL["day"], LARGE["body"]])
        self.database.run(f"ALTER TABLE items ADD COLUMN {name} {self._columns[name][0]}")

    def change(self, count):
        for _ in range(count):
            changes = [self.insert, self.update, self.change_key, self.delete] if self._ids else [self.insert]
            self._rng.choices(changes, [3, 4, 2, 1][: len(changes)])[0]()

    def mark(self):
        """Insert a row after all changes so far, and return its id."""
        self._marker += 1
        self.database.run(f"INSERT INTO items (id) VALUES ({self._marker})")
        return self._marker

    def rows(self):
        lines = self.database.run("SELECT row_to_json(items) FROM items ORDER BY id").splitlines()
        convert = {"id": same} | {name: function for name, (_, _, function) in self._columns.items()}
        rows = (json.loads(line, parse_float=Decimal) for line in lines)
        return [{name: None if each is None else convert[name](each) for name, each in row.items()} for row in rows]

"""A history from a seed: schema versions, records, and what happens to the job between and during its runs.

A type is a scalar's name, a `Record`, an `Array` or a `Union`. A value of a union is a pair of branch and value.
"""

import random
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import NamedTuple

FORMATS = ("avro", "json", "protobuf")
STEPS = ("note", "letters", "commit")
SLIPS = ("overlap", "options", "rollback", "expired rollback", "other keys")
PARTITIONS = 2
KILL_EVERY = 37
"""One seed in so many has a real SIGKILL, which costs a new JVM."""


class Record(NamedTuple):
    name: str
    fields: dict


class Array(NamedTuple):
    item: object


class Union(NamedTuple):
    branches: tuple


class Message(NamedTuple):
    key: bytes | None
    partition: int
    version: int
    value: dict | None
    """None for a tombstone."""
    poison: str | None
    in_header: bool


class Round(NamedTuple):
    """Produce the messages, change the checkpoint, then run the job."""

    messages: list
    checkpoint: str
    """keep, lose, or restore, which brings back a copy from before an earlier run."""
    crash: str | None
    is_kill: bool
    slip: str | None = None
    """What an operator does around a run that does not crash."""


class History(NamedTuple):
    seed: int
    table: str
    format: str
    upsert: bool
    versions: list
    rounds: list


POISONS = ("trailing bytes", "no frame", "unknown id", "huge id", "unknown guid", "bad header", "empty")
_EVENTS = (
    Record("Paid", {"id": "long", "amount": "long"}),
    Record("Shipped", {"id": "long", "carrier": "string"}),
    Record("Refunded", {"id": "long", "amount": "long"}),
    Record("Cancelled", {"id": "long"}),
)
# A field's name says how its type may change.
_FIELDS = {
    "avro": ("number", "flip", "time", "part", "items", "code", "event", "events", "price"),
    "json": ("number", "flip", "time", "part", "items", "code", "label"),
    "protobuf": ("number", "flip", "time", "part", "items", "extra"),
}


def history(seed):
    """Any 12 consecutive seeds have every combination of table format, schema format and mode."""
    chance, slips = random.Random(seed), random.Random(f"slips {seed}")
    form = FORMATS[seed % 3]
    versions = [_evolved(chance, form, Record("Order", {"id": "long"}), 0)]
    while len(versions) < 4:
        if (version := _evolved(chance, form, versions[-1], 0)) not in versions:
            versions.append(version)
    rounds, count = [], chance.choice((2, 2, 3))
    for number in range(count):
        known = range(1, 1 + (len(versions) * (number + 1)) // count)
        messages = [_message(chance, versions, known) for _ in range(chance.randint(6, 14))]
        checkpoint = chance.choice(("keep", "lose", "restore")) if number else "keep"
        is_kill = number == count - 2 and seed % KILL_EVERY == KILL_EVERY - 1
        crash = chance.choice(STEPS) if is_kill or (number < count - 1 and chance.random() < 0.5) else None
        slip = None if crash else slips.choice(SLIPS if number else SLIPS[:1])
        rounds.append(Round(messages, checkpoint, crash, is_kill, slip))
    return History(seed, ("delta", "iceberg")[seed % 2], form, seed // 6 % 2 == 1, versions, rounds)


def _evolved(chance, form, record, depth):
    """The record with fields added, removed, reordered and changed, at every depth."""
    fields = {}
    names = [name for name in _FIELDS[form] if depth < 2 or name not in ("part", "items")]
    for name in chance.sample(names, len(names)):
        if name not in record.fields:
            if chance.random() < (0.5, 0.3, 0.2)[depth]:
                fields[name] = _type(chance, form, name, None, record.name, depth)
        elif chance.random() < 0.9:
            old = record.fields[name]
            changes = chance.random() < (0.25 if name == "flip" else 0.7)
            fields[name] = _type(chance, form, name, old, record.name, depth) if changes else old
    return Record(record.name, {"id": "long", **fields})


def _type(chance, form, name, old, owner, depth):
    if name in ("part", "items"):
        inner = Record(owner + name.title(), {}) if old is None else old if name == "part" else old.item
        inner = _evolved(chance, form, inner, depth + 1)
        return inner if name == "part" else Array(inner)
    if name in ("event", "events"):
        union = Union(tuple(chance.sample(_EVENTS, chance.randint(1 if name == "event" else 2, 4))))
        return union if name == "event" else Array(union)
    either = [Union(("string", "long")), Union(("long", "string"))]
    choices = {
        "number": ["long", "double"] if form == "json" else ["int", "long", "double"],
        "flip": ["string", "long", "boolean"],
        "time": ["time"],
        "code": ["string", "string", *either],
        "label": ["long", "long", *either],
        "price": ["decimal4", "decimal12", "decimal30"],
        "extra": ["struct"],
    }
    return chance.choice(choices[name])


def _message(chance, versions, known):
    number = chance.randrange(6)
    key = None if chance.random() < 0.05 else b"k%d" % number
    version = chance.choices(range(len(known)), known)[0]
    value = None if chance.random() < 0.12 else _value(chance, versions[version])
    poison = None
    if value is not None and chance.random() < 0.2:
        poison = chance.choice((POISONS[0], chance.choice(POISONS)))
        version = chance.randrange(len(versions))  # also a version that no good record has had yet
        value = _value(chance, versions[version])
    return Message(key, number % PARTITIONS, version, value, poison, chance.random() < 0.2)


def _value(chance, kind):
    if isinstance(kind, Record):
        is_null = {
            name: name != "id" and not isinstance(each, Array) and chance.random() < 0.15
            for name, each in kind.fields.items()
        }
        return {name: None if is_null[name] else _value(chance, each) for name, each in kind.fields.items()}
    if isinstance(kind, Array):
        return [_value(chance, kind.item) for _ in range(chance.randrange(3))]
    if isinstance(kind, Union):
        branch = chance.choice(kind.branches)
        return branch, _value(chance, branch)
    if kind.startswith("decimal"):
        return Decimal(f"{chance.randrange(10 ** int(kind.removeprefix('decimal')))}E-2")
    moment = datetime(2026, 1, 1, tzinfo=UTC) + timedelta(milliseconds=chance.randrange(10**10))
    choices = {
        "int": [0, -(2**31), chance.randrange(1000)],
        "long": [0, 2**40, -chance.randrange(1000)],
        "double": [3.0, -0.5, chance.random()],
        "string": ["", "A7", "7", '"é"'],
        "boolean": [True, False],
        "time": [moment, moment, datetime(9999, 12, 31, tzinfo=UTC)],
        "struct": [{}, {"a": [0.5, None], "b": {"c": "d"}}],
    }
    return chance.choice(choices[kind])

"""The production profile's checks accept a correct run and name each kind of violation."""

import itertools

import pytest

from odradek.log.records.compression.codecs import Codec
from tests.campaign.checker import Acknowledged, History, Position
from tests.campaign.production.availability import wait_for_all
from tests.campaign.production.checks import Row, check_records, check_stored
from tests.campaign.production.plan import PRODUCERS, TRANSACTIONAL, content, digest, plan_topics
from tests.support import wire
from tests.support.cluster import CLOCK

PLAIN, COMPACTED = ("plain", 0), ("compacted", 0)
SAME_KEY = [number for number in range(100) if content("w", number)[0] == b"w\xff\0" and content("w", number)[1]]


def row(place, offset, writer, number):
    key, value = content(writer, number)
    return Row(place, offset, writer, number, key, digest(value))


def transaction(number):
    places = enumerate((PLAIN, PLAIN, COMPACTED), 3 * number)
    return [row(place, 10 + each, TRANSACTIONAL, each) for each, place in places]


FIRST, SECOND = (row(PLAIN, offset, "w", SAME_KEY[offset]) for offset in (0, 1))
STALE, LATEST = (row(COMPACTED, offset, "w", SAME_KEY[offset]) for offset in (2, 3))
COMMITTED, ABORTED, UNKNOWN = map(transaction, range(3))
WRITTEN = [FIRST, SECOND, STALE, LATEST, *COMMITTED]


def edited(remove=(), add=()):
    return [each for each in WRITTEN if each not in remove] + list(add)


def problems(rows, consumed, **more):
    history = History(
        sent={"w": 100, TRANSACTIONAL: 9},
        acknowledged=[Acknowledged(*each[:4]) for each in WRITTEN],
        once={"w", TRANSACTIONAL},
        transfers={0: "committed", 1: "aborted", 2: "unknown"},
        **more,
    )
    return kinds(check_records(history, rows, consumed, {"compacted"}))


def kinds(found):
    return {each.replace(",", ":").partition(":")[0] for each in found}


STORED = {
    "everything": ([], [], set()),
    "an overwritten value compacted": ([STALE], [], set()),
    "an unknown outcome committed": ([], UNKNOWN, set()),
    "a plain topic compacted": ([FIRST], [], {"lost"}),
    "the last record lost": ([SECOND], [], {"lost"}),
    "the latest value lost": ([LATEST], [], {"lost"}),
    "a whole key lost": ([STALE, LATEST], [], {"lost"}),
    "nothing read": (WRITTEN, [], {"lost", "a committed transfer"}),
    "a duplicate": ([], [FIRST._replace(offset=5)], {"doubled"}),
    "one offset read twice": ([], [FIRST], {"doubled"}),
    "a stale value last": ([STALE], [STALE._replace(offset=5)], {"moved", "reordered"}),
    "a changed value": ([FIRST], [FIRST._replace(digest=digest(b"other"))], {"changed"}),
    "a value turned null": ([FIRST], [FIRST._replace(digest=None)], {"changed"}),
    "a changed key": ([FIRST], [FIRST._replace(key=b"other")], {"changed"}),
    "a record never sent": ([], [row(PLAIN, 5, "w", 100)], {"invented"}),
    "an aborted transaction": ([], ABORTED, {"uncommitted", "an aborted transfer"}),
    "an aborted record in a compacted topic": ([], ABORTED[2:], {"uncommitted"}),
    "half a transaction": ([], UNKNOWN[:1], {"half a transfer"}),
    "only the compacted part of a transaction": ([], UNKNOWN[2:], {"uncommitted"}),
}
CONSUMED = {
    "read before compaction": ([], [], set()),
    "skipped": ([FIRST], [], {"undelivered"}),
    "a whole partition skipped": ([STALE, LATEST, COMMITTED[2]], [], {"undelivered"}),
    "truncated later": ([], [row(PLAIN, 5, "w", 99)], {"vanished"}),
    "overwritten later": ([], [row(PLAIN, 0, "w", 99)], {"replaced"}),
    "changed": ([], [STALE._replace(digest=None)], {"changed"}),
    "aborted": ([], ABORTED[2:], {"uncommitted"}),
}


@pytest.mark.parametrize(("remove", "add", "expected"), STORED.values(), ids=STORED)
def test_the_final_read(remove, add, expected):
    assert problems(edited(remove, add), edited(remove, add)) == expected


@pytest.mark.parametrize(("remove", "add", "expected"), CONSUMED.values(), ids=CONSUMED)
def test_what_groups_consumed(remove, add, expected):
    assert problems(edited([STALE]), edited(remove, add)) == expected


def test_a_lost_offset_commit():
    assert problems(WRITTEN, WRITTEN, commits=[Position(1, PLAIN, 2)], starts=[Position(2, PLAIN, 1)]) == {"went back"}


def test_stored_batches():
    gzip, zstd = (bytes(wire.batch([b"value"], codec=codec)) for codec in (Codec.GZIP, Codec.ZSTD))
    assert check_stored(PLAIN, "gzip", [gzip] * 3) == []
    assert check_stored(PLAIN, "producer", [gzip + zstd] * 3) == []
    assert kinds(check_stored(PLAIN, "gzip", [gzip + zstd] * 3)) == {"not recompressed"}
    assert kinds(check_stored(PLAIN, "uncompressed", [gzip] * 3)) == {"not recompressed"}
    assert kinds(check_stored(PLAIN, "producer", [gzip, gzip, zstd])) == {"diverged"}


def refused():
    raise ConnectionRefusedError("no listener")


@pytest.mark.parametrize(
    ("condition", "message"), [(lambda: ["/brokers/ids/1"], "/brokers/ids/1"), (refused, "no listener"), (list, "took")]
)
def test_a_condition_that_misses_the_limit_fails(condition, message):
    with pytest.raises(AssertionError, match=f"not available within 5 s: registered: .*{message}"):
        wait_for_all({"registered": condition}, CLOCK.monotonic_ms() - 6000, 5)


def test_each_condition_is_timed_from_the_fault():
    times = wait_for_all({"slow": [[], ["missing"]].pop, "quick": list}, CLOCK.monotonic_ms() - 6000, 500)
    assert 6 <= times["quick"] < times["slow"]


def test_the_short_form_pairs_every_producer_with_every_topic_codec():
    topics = plan_topics(500)
    codecs = {"producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"}
    pairs = {(topic.producer, topic.config["compression.type"]) for topic in topics}
    assert pairs == set(itertools.product(PRODUCERS, codecs))
    assert {topic.config["compression.type"] for topic in topics if topic.compacted} == codecs

"""A key goes where the topic already has it, whichever client has put it there."""

import pytest
from confluent_kafka import Producer

from odradek.broker.console.access import Problem
from odradek.broker.console.api.produce import RecordProducer
from odradek.broker.console.question import Question
from odradek.broker.console.records.budget import Budget
from odradek.client.key_placement import PARTITIONERS, Finding, KeySample
from odradek.platform.chance import SeededChance
from tests.contract.test_produce_command import produce, stored
from tests.support import commands

KEYS = [f"k{number}" for number in range(30)]
LINES = "".join(f"{key}:new\n" for key in KEYS).encode()


def filled(cluster, keys, partitioner="consistent_random", partitions=6, topic=None):
    topic = topic or cluster.create_topic(partitions=partitions)
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "partitioner": partitioner})
    for key in keys:
        producer.produce(topic, "old", key)
    assert producer.flush(30) == 0
    return topic


def split_keys(cluster, topic):
    places = {(record.key, number) for number, records in enumerate(stored(cluster, topic, 6)) for record in records}
    return len(places) - len({key for key, _ in places})


@pytest.fixture
def client(cluster):
    with cluster.client() as client:
        yield client


@pytest.mark.parametrize(
    ("keys", "partitioner", "partitions", "finding"),
    [
        (KEYS[:16], "consistent_random", 2, Finding.LIBRDKAFKA),
        (KEYS[:16], "consistent_random", 40, Finding.LIBRDKAFKA),
        (KEYS[:15] * 3, "consistent_random", 6, Finding.PERHAPS_LIBRDKAFKA),
        (KEYS + ["hot"] * 200 + ["other"] * 200 + [None, ""], "consistent_random", 2, Finding.LIBRDKAFKA),
        (KEYS, "murmur2_random", 6, Finding.JAVA),
        (KEYS, "fnv1a_random", 6, Finding.OTHER),
        (KEYS, "consistent_random", 1, Finding.JAVA),
        ([None] * 20, "consistent_random", 6, Finding.JAVA),
    ],
)
def test_the_finding(cluster, client, keys, partitioner, partitions, finding):
    assert KeySample.of(client, filled(cluster, keys, partitioner, partitions), partitions).finding is finding


def test_one_key_that_is_elsewhere_leaves_a_doubt(cluster, client):
    topic = filled(cluster, KEYS)
    elsewhere = (PARTITIONERS["librdkafka"](b"k0", 6) + 1) % 6
    assert produce(cluster, topic, "-k", "k0", "-p", str(elsewhere), stdin=b"x").code == 0
    assert KeySample.of(client, topic, 6).finding is Finding.PERHAPS_LIBRDKAFKA


def test_produce_and_copy_follow_librdkafka_and_say_so(cluster):
    topic, source = filled(cluster, KEYS), filled(cluster, KEYS, partitions=1)
    produced = produce(cluster, topic, "--key-separator", ":", stdin=LINES)
    copied = commands.run("copy", source, topic, "-b", cluster.bootstrap)
    for done in (produced, copied):
        assert (done.code, done.err.count("follow librdkafka's hash"), "warning" in done.err) == (0, 1, False), done
    assert split_keys(cluster, topic) == 0


def test_few_keys_give_a_warning_and_the_option_decides(cluster):
    topic = filled(cluster, KEYS[:5])
    done = produce(cluster, topic, "--key-separator", ":", "--partitioner", "librdkafka", stdin=LINES[:35])
    assert ("hash" in done.err, split_keys(cluster, topic)) == (False, 0)
    assert "hash" not in produce(cluster, topic, stdin=b"no key").err
    assert "warning: the recent keys" in produce(cluster, topic, "-k", "k0", stdin=b"x").err


def test_the_option_overrides_the_evidence(cluster):
    topic = filled(cluster, KEYS)
    assert produce(cluster, topic, "--key-separator", ":", "--partitioner", "java", stdin=LINES).code == 0
    assert split_keys(cluster, topic) > 15


def test_the_console_follows_librdkafka_or_asks(cluster, client):
    console = RecordProducer(client.clock, SeededChance(0), Budget())
    key = next(each for each in KEYS if len({place(each.encode(), 6) for place in PARTITIONERS.values()}) == 2)
    topic = filled(cluster, [key])
    with pytest.raises(Problem, match=f"Enter partition {PARTITIONERS['librdkafka'](key.encode(), 6)} if"):
        console.produce(client, Question({"topic": topic, "key": key}))
    filled(cluster, KEYS, topic=topic)
    ticket = console.ticket(client, Question({"topic": topic, "by_key": 1}))
    assert "librdkafka" in console.produce(client, Question({"topic": topic, "key": key, **ticket}))["note"]
    assert split_keys(cluster, topic) == 0

    filled(cluster, KEYS, "murmur2_random", topic=topic)  # a repetition still goes where the first attempt went
    repeated = console.produce(client, Question({"topic": topic, "key": key, **ticket}))
    assert repeated["partition"] == PARTITIONERS["librdkafka"](key.encode(), 6)

"""Records that are read from one topic and written to another keep their place, or get that of their key."""

import json
import zlib

import pytest
from confluent_kafka import Producer

from odradek.client.java_hash import partition_of_key
from tests.contract.test_produce_command import places, produce, produce_json
from tests.support import commands

KEYED = [{"key": f"k{n}", "value": str(n), "partition": 0} for n in range(50)]


def through_a_pipe(cluster, source, target, *options):
    shown = commands.run("consume", source, "-b", cluster.bootstrap, "-e", "--json").out
    return produce(cluster, target, "--input", "json", *options, stdin=shown.encode())


def with_copy(cluster, source, target, *options):
    return commands.run("copy", source, target, "-b", cluster.bootstrap, *options)


@pytest.fixture(params=[through_a_pipe, with_copy])
def replay(request, cluster):
    def replay(source, target, *options):
        done = request.param(cluster, source, target, *options)
        assert done.code == 0, done
        return places(cluster, target)

    return replay


def filled(cluster, records, partitions=1):
    topic = cluster.create_topic(partitions=partitions)
    assert produce_json(cluster, topic, records).code == 0
    return topic


@pytest.mark.parametrize(("before", "after"), [(1, 6), (6, 2)])
def test_another_number_of_partitions_places_records_by_their_keys(cluster, replay, before, after):
    source = filled(cluster, [each | {"partition": n % before} for n, each in enumerate(KEYED)], before)
    expected = {n: partition_of_key(b"k%d" % n, after) for n in range(50)}
    assert replay(source, cluster.create_topic(partitions=after)) == expected


def test_the_same_number_keeps_them_unless_that_is_turned_off(cluster, replay):
    source = filled(cluster, KEYED, 3)
    assert replay(source, cluster.create_topic(partitions=3)) == dict.fromkeys(range(50), 0)
    expected = {n: partition_of_key(b"k%d" % n, 3) for n in range(50)}
    assert replay(source, cluster.create_topic(partitions=3), "--ignore-partition") == expected


def test_keys_can_go_where_librdkafka_puts_them(cluster, replay):
    theirs, producer = cluster.create_topic(partitions=6), Producer({"bootstrap.servers": cluster.bootstrap})
    for each in KEYED:
        producer.produce(theirs, each["value"], each["key"])
    assert producer.flush(30) == 0
    found = replay(filled(cluster, KEYED), cluster.create_topic(partitions=6), "--partitioner", "librdkafka")
    assert found == places(cluster, theirs) == {n: zlib.crc32(b"k%d" % n) % 6 for n in range(50)}


def test_a_line_has_the_count_of_the_whole_topic(cluster):
    shown = commands.run("consume", filled(cluster, KEYED[:1], 4), "-b", cluster.bootstrap, "-p", "0", "-e", "--json")
    assert json.loads(shown.out)["partition_count"] == 4


@pytest.mark.parametrize("count", [0, "2", 1.5, True])
def test_a_count_that_is_no_count_stops_produce(cluster, count):
    done = produce_json(cluster, cluster.create_topic(), [KEYED[0] | {"partition_count": count}])
    assert (done.code, "line 1 has a partition_count that is not" in done.err) == (1, True), done

"""A real cluster as the copier's source."""

from confluent_kafka import Producer

from odradek.copying.copier import cluster_source
from odradek.copying.copier.cluster_source import ClusterSource, tails
from odradek.copying.copier.rewriting import committed
from odradek.copying.copier.rounds import Copier
from odradek.copying.results import holders
from odradek.log.errors import CorruptRecordError
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.connection import Connection
from odradek.network.protocol.messages.fetch import FetchResponse
from tests.support import wire
from tests.support.copy_models import ModelTarget
from tests.support.lost_responses import lose_responses
from tests.support.polling import eventually


def copier_of(client, *names):
    source, target = ClusterSource(client), ModelTarget()
    return source, target, Copier(source, target, client.clock, names)


def values_in(target, partition):
    return [(each.offset, each.value) for each in target.copies[partition].records]


def test_only_committed_records_are_copied_and_an_open_transaction_is_named(cluster, client, topic):
    name = wire.fresh_name("tx")
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": name})
    producer.init_transactions(30)
    for value, end in [(b"a", producer.commit_transaction), (b"b", producer.abort_transaction), (b"c", int)]:
        producer.begin_transaction()
        producer.produce(topic.name, value, partition=0)
        producer.flush(30)
        end(30)
    _, target, copier = copier_of(client, topic.name, "missing")
    copier.catch_up()
    assert list(copier.failures) == ["missing"]
    assert "UNKNOWN_TOPIC_OR_PARTITION" in copier.failures["missing"]
    assert values_in(target, topic.first) == [(0, b"a")]
    assert holders(client, {topic.first: 5}) == [f"the open transaction {name} holds back {topic.first} at offset 4"]
    producer.commit_transaction(30)
    eventually(lambda: copier.catch_up(closing=True) or copier.ends[topic.first] == 6)
    assert values_in(target, topic.first) == [(0, b"a"), (4, b"c")]
    assert holders(client, {topic.first: 5}) == []


def test_a_copy_follows_a_new_leader_and_resumes(client, topic):
    topic.write(b"a", b"b")
    _, target, copier = copier_of(client, topic.name)
    copier.catch_up()
    topic.move()
    topic.write(b"c")
    copier.catch_up()
    topic.write(b"d")
    resumed = Copier(ClusterSource(client), target, client.clock, [topic.name])
    resumed.catch_up()
    assert not copier.failures
    assert not resumed.failures
    assert values_in(target, topic.first) == list(enumerate([b"a", b"b", b"c", b"d"]))
    found = tails(client, [topic.first, topic.second])
    assert (found[topic.first].last[:3], found[topic.second].last) == ((3, 4, 1), None)


def test_more_partitions_than_are_read_at_a_time(cluster, client):
    partitions = 300
    name = cluster.create_topic(partitions=partitions)
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    for number in range(partitions):
        producer.produce(name, b"%d" % number, partition=number)
    assert not producer.flush(60)
    _, target, copier = copier_of(client, name)
    copier.catch_up()
    for number in range(partitions):
        assert values_in(target, TopicPartition(name, number)) == [(0, b"%d" % number)]
    cluster.delete_topic(name)


def test_a_partition_that_a_failing_topic_has_crowded_out_of_a_response_is_not_taken_for_empty(
    cluster, client, monkeypatch
):
    names = [cluster.create_topic(wire.fresh_name(prefix), [[0]]) for prefix in "ab"]
    for name in names:
        assert not wire.produce(cluster.brokers[0], name, wire.batch([b"x"])).error_code

    def damaged(partition, *more):
        if partition.topic == names[0]:
            raise CorruptRecordError("damaged")
        return committed(partition, *more)

    for name, value in {"committed": damaged, "_LANES": 1, "_MOST_RESPONSE_BYTES": 1}.items():
        monkeypatch.setattr(cluster_source, name, value)
    _, target, copier = copier_of(client, *names)
    copier.catch_up(closing=True)
    assert list(copier.failures) == names[:1]
    assert values_in(target, (names[1], 0)) == [(0, b"x")]


def test_full_responses_narrow_the_partitions_that_a_request_names(cluster, client, monkeypatch):
    name, value = cluster.create_topic(wire.fresh_name("wide"), [[0]] * 30), bytes(1000)
    for number in range(30):
        batch = wire.batch([value])
        eventually(lambda n=number, b=batch: not wire.produce(cluster.brokers[0], name, b, partition=n).error_code)
    settings = {"_LANES": 1, "_MOST_RESPONSE_BYTES": len(batch), "_WINDOW": 12, "_WINDOW_RESPONSES": 1}
    for setting, size in settings.items():
        monkeypatch.setattr(cluster_source, setting, size)
    responses = lose_responses(monkeypatch, FetchResponse, lambda number: False)
    _, target, copier = copier_of(client, name)
    copier.catch_up()
    named = [len(each.responses[0].partitions) for each in responses]
    assert (named[0], len(named)) == (12, 30)
    assert max(named[12:]) <= len(client.brokers())
    assert [values_in(target, (name, number)) for number in range(30)] == [[(0, value)]] * 30


def test_a_large_partition_does_not_hold_back_those_beyond_a_narrowed_window(cluster, client, monkeypatch):
    name, batch = cluster.create_topic(wire.fresh_name("uneven"), [[0]] * 6), wire.batch([bytes(1000)])
    for number in [*[0] * 30, *range(1, 6)]:
        eventually(lambda n=number: not wire.produce(cluster.brokers[0], name, batch, partition=n).error_code)
    settings = {"_LANES": 1, "_MOST_RESPONSE_BYTES": len(batch), "_WINDOW": 4, "_WINDOW_RESPONSES": 1, "_TURN_MS": 0}
    for setting, size in settings.items():
        monkeypatch.setattr(cluster_source, setting, size)
    only = {0: client.brokers()[0]}
    monkeypatch.setattr(client, "brokers", lambda: only)
    ranges = {TopicPartition(name, number): range(1 if number else 30) for number in range(6)}
    read = [each.partition.partition for found in copier_of(client, name)[0].read(ranges, ()) for each in found]
    assert (len(read), read[-10:]) == (35, [0] * 10)


def test_a_partition_whose_last_batch_compaction_has_removed_keeps_its_end(client, topic, monkeypatch):
    """Odradek's cleaner leaves the last batch, so the responses are emptied here."""
    topic.write(b"a", b"b")
    receive = Connection.receive_response

    def emptied(*arguments, **options):
        response = receive(*arguments, **options)
        for each in response.responses if isinstance(response, FetchResponse) else ():
            for data in each.partitions:
                data.records = b""
        return response

    monkeypatch.setattr(Connection, "receive_response", emptied)
    _, target, copier = copier_of(client, topic.name)
    copier.catch_up(closing=True)
    assert (copier.failures, copier.ends[topic.first], values_in(target, topic.first)) == ({}, 2, [])

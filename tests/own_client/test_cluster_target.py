"""The copier fills a cluster's topics, opens them, and leaves other topics alone."""

import pytest

from odradek.client.admin.origins import read_origins
from odradek.client.admin.topics import create_topic
from odradek.copying.copier.cluster_source import ClusterSource, tails
from odradek.copying.copier.cluster_target import ClusterTarget
from odradek.copying.copier.marks import Opening, open_copies
from odradek.copying.copier.rounds import Copier
from odradek.copying.copier.sides import Staleness
from odradek.log.records.stored_checks import gap_batch
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.origin_tags import Opened
from tests.support import wire
from tests.support.cluster import CLOCK, running_cluster
from tests.support.filling import copied, fetched_batches, fill, set_origin, start_request, stored_offsets

FAR = 5_000_000_000


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    chroot = f"{zookeeper}/{wire.fresh_name('target')}"
    with running_cluster(["odradek"], tmp_path_factory.mktemp("target"), chroot) as running:
        yield running


@pytest.fixture
def client(cluster):
    with cluster.client() as client:
        yield client


@pytest.fixture
def topic(cluster):
    """Partition 0 has the offsets 0, 1 and 4, and ends at 6. It takes more by `fill`."""
    name = cluster.create_topic(partitions=2)
    set_origin(cluster, name)
    fill(cluster, name, 0, copied(0, 1), gap_batch(2, 4), copied(4), gap_batch(5, 6))
    return name


def copier_of(client, topic):
    """It copies to TOPIC-copy."""
    copy = f"{topic}-copy"
    target = ClusterTarget(client, lambda source: create_topic(client, copy, len(source.ends)), {topic: copy})
    return Copier(ClusterSource(client), target, CLOCK, [topic]), target


def test_a_copy_is_resumed_grown_and_opened_at_its_ends(cluster, client, topic):
    (broker,), copy = cluster.brokers, f"{topic}-copy"
    copier_of(client, topic)[0].catch_up()
    fill(cluster, topic, 6, copied(6, 7), gap_batch(8, 9))
    wire.call(broker, start_request(topic, 1), 2)
    cluster.add_partitions(topic, 3)
    copier = copier_of(client, topic)[0]
    copier.catch_up(closing=True)
    assert (copier.failures, list(copier.ends.values())) == ({}, [9, 0, 0])
    origin = Opened(client.topic(topic).topic_id, (9, 0, 0))
    assert open_copies(client, {copy: Opening(origin, (9, 0, 0))}) == {}
    assert read_origins(client, [copy]) == {copy: origin}
    assert (wire.list_offset(broker, copy, -2).offset, stored_offsets(broker, copy)) == (1, [0, 1, 4, 6, 7])
    assert wire.produce(broker, copy, wire.batch([b"9"])).base_offset == 9
    again = copier_of(client, topic)[0]
    again.catch_up()
    assert "no longer being filled" in again.failures[topic]


def test_a_copy_begins_where_its_source_does(cluster, client, topic):
    (broker,), copy = cluster.brokers, f"{topic}-copy"
    fill(cluster, topic, 6, copied(FAR + 3))
    wire.call(broker, start_request(topic, FAR), 2)
    copier_of(client, topic)[0].catch_up()
    assert wire.list_offset(broker, copy, -2).offset == FAR
    batches = fetched_batches(broker, copy)
    assert [(each.base_offset, each.record_count) for each in batches] == [(FAR, 0), (FAR + 3, 1)]


def test_a_discarded_copy_is_made_anew(cluster, client, topic):
    copier, target = copier_of(client, topic)
    copier.catch_up()
    target.discard(copier.topics[topic], {0: Staleness("is outdated")})
    assert [each.end for each in target.prepare([copier.topics[topic]])[topic]] == [0, 0]


@pytest.mark.parametrize("obstacle", ["other records", "another topic", "3 partitions"])
def test_a_topic_that_is_in_the_way_is_left_as_it_is(cluster, client, topic, obstacle):
    copy = cluster.create_topic(f"{topic}-copy", partitions=3 if obstacle == "3 partitions" else 2)
    if obstacle == "other records":
        wire.produce(cluster.brokers[0], copy, wire.batch([b"0"]))
    elif obstacle == "another topic":
        set_origin(cluster, copy)
    before = read_origins(client, [copy]), stored_offsets(cluster.brokers[0], copy)
    copier = copier_of(client, topic)[0]
    copier.catch_up()
    assert (obstacle if obstacle == "other records" else "no longer being filled") in copier.failures[topic]
    assert (read_origins(client, [copy]), stored_offsets(cluster.brokers[0], copy)) == before


def test_the_tail_has_the_last_records_before_any_number_of_gap_batches(cluster):
    set_origin(cluster, topic := cluster.create_topic(configs={"segment.bytes": "200"}))
    fill(cluster, topic, 0, copied(0, 1), *(gap_batch(at, at + 1000) for at in range(2, 9002, 1000)))
    with cluster.client() as client:
        (tail,) = tails(client, [TopicPartition(topic, 0)]).values()
    assert (tail.end, tail.last.base_offset, tail.last.end) == (9002, 0, 2)

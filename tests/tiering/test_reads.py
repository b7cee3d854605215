"""Remote reads on real brokers, where Apache Kafka 3.9 is no reference: share groups, quotas and a failing store."""

import contextlib
import os
import re
from concurrent.futures import ThreadPoolExecutor
from urllib.request import ProxyHandler, build_opener

import pytest

from odradek.broker.console.records.responses import responses
from odradek.dev.ports import free_ports
from odradek.log.records.compression.codecs import Codec
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages.fetch import FetchPartition
from tests.support import commands, wire
from tests.support.cluster import HOST, running_cluster
from tests.support.configs import BROKER
from tests.support.kafka4 import SETTINGS
from tests.support.polling import eventually
from tests.support.replication import leader_of, read_back
from tests.support.share_member import ACCEPT, REJECT, ShareMember, new_group, ranges
from tests.support.tiered_reads import (
    EARLIEST,
    LATEST_TIERED,
    PENDING_UPLOAD,
    TieredTopic,
    records_in,
    running_tiered,
    value_of,
)
from tests.support.tiering import TIERED_TOPIC, folder_settings, local_start, objects_in
from tests.support.transactions import transactional_producer

UNLIMITED = str(2**63 - 1)
ALL_REMOTE = {"local.retention.bytes": "0"}


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    directory = tmp_path_factory.mktemp("remote-reads")
    settings = {
        **SETTINGS,
        "odradek.http.port": str(free_ports(1)[0]),
        "odradek.remote.fetch.cache.bytes": str(4 << 20),
    }
    with running_tiered("odradek", directory, f"{zookeeper}/{directory.name}", settings) as cluster:
        yield cluster


@pytest.fixture
def store(cluster):
    return cluster.brokers[0].directory.with_name("store")


@pytest.fixture
def topic(cluster):
    """Three remote segments of ten records; the next records are local until the segment is full."""
    return remote_topic(cluster)


def remote_topic(cluster, partitions=1):
    return TieredTopic(cluster, partitions, {"local.retention.bytes": "5000"}).append(18).wait_remote(30)


def part_of(store, topic, base_offset):
    keys = [key.split("/") for key in objects_in(store)]
    (topic_id,) = {key[3] for key in keys if key[0] == "manifests" and key[2] == topic.name}
    (found,) = (
        key for key in keys if key[2] == topic_id and key[-1] == "00000.log" and int(key[4][:20]) == base_offset
    )
    return store.joinpath(*found)


def metric(broker, pattern):
    address = f"http://{HOST}:{broker.settings['odradek.http.port']}/metrics"
    with build_opener(ProxyHandler({})).open(address, timeout=30) as response:
        return float(re.search(rf"^{pattern}\S* (\S+)", response.read().decode(), re.M)[1])


def member_of(topic, **configs):
    return contextlib.closing(ShareMember(topic.broker, new_group(topic.broker, **configs), topic.name))


def consume_queue(member, last):
    """The (offset, value) of what the member acquires and accepts, up to the offset `last`."""
    found = []
    while not found or found[-1][0] < last:
        answer = eventually(lambda: (each := member.fetch(max_wait_ms=500, max_records=7)).acquired_records and each)
        for first, end, _ in ranges(answer):
            found += [(offset, value) for offset, value in records_in(answer) if first <= offset <= end]
            assert member.acknowledge((first, end, ACCEPT)) == 0
    return found


def test_a_share_group_gets_every_record_of_both_tiers(topic):
    with member_of(topic) as member:
        assert consume_queue(member, 35) == [(offset, value_of(offset)) for offset in range(36)]


def test_a_share_group_skips_aborted_remote_records(cluster):
    topic = TieredTopic(cluster)
    producer = transactional_producer(cluster.bootstrap, wire.fresh_name("tx"))
    producer.begin_transaction()
    producer.produce(topic.name, b"aborted", partition=0)
    assert producer.flush(60) == 0
    topic.ends[0] = 1
    topic.append(12)
    producer.abort_transaction(60)
    wire.wait_for_end(topic.broker, topic.name, 26)
    topic.wait_remote(21)
    with member_of(topic, share_isolation_level="read_committed") as member:
        assert [offset for offset, _ in consume_queue(member, 24)] == list(range(1, 25))


def test_a_share_group_starts_at_a_time_in_the_store(cluster):
    topic = TieredTopic(cluster)
    topic.began_ms -= 7_200_000
    topic.append(7).began_ms += 7_200_000
    topic.append(9).wait_remote(30)
    with member_of(topic, share_auto_offset_reset="by_duration:PT1H") as member:
        assert member.acquire()[0][0] == 14


def test_a_dead_letter_has_a_copy_of_a_remote_record(cluster, topic):
    letters = cluster.create_topic(wire.fresh_name("dlq.t"), configs={"errors.deadletterqueue.group.enable": "true"})
    configs = {"errors_deadletterqueue_topic_name": letters, "errors_deadletterqueue_copy_record_enable": "true"}
    with member_of(topic, **configs) as member:
        member.acquire()
        assert member.acknowledge((3, 3, REJECT)) == 0
        assert eventually(lambda: records_in(wire.fetch(topic.broker, letters, 0))) == [(0, value_of(3))]


def test_the_first_offset_that_awaits_its_upload(cluster, topic):
    assert [topic.offset(each, 11).offset for each in (LATEST_TIERED, PENDING_UPLOAD)] == [29, 30]
    empty = TieredTopic(cluster)
    eventually(lambda: empty.offset(PENDING_UPLOAD, 11).offset == 0)
    assert TieredTopic(cluster, configs={"remote.storage.enable": "false"}).offset(PENDING_UPLOAD, 11).offset == -1


def test_a_consumer_reads_many_times_the_cache_from_many_partitions(cluster):
    configs = TIERED_TOPIC | {"segment.bytes": str(1 << 20)}
    name = cluster.create_topic(partitions=20, configs=configs)
    sent = {number: [bytes([number, each]) * 150_000 for each in range(7)] for number in range(20)}
    for number, values in sent.items():
        for value in values:
            assert wire.produce(cluster.brokers[0], name, wire.batch([value]), partition=number).error_code == 0
    eventually(lambda: all(local_start(cluster.brokers[0], name, number) >= 6 for number in sent))
    assert read_back(cluster, name, 20) == sent
    assert metric(cluster.brokers[0], "kafka_log_remote_remotelogmanager_remotefetchcachebytes") <= 4 << 20


def test_compressed_remote_records_are_converted_for_an_old_consumer(cluster):
    topic = TieredTopic(cluster, configs=ALL_REMOTE)
    for first in range(0, 200, 20):
        data = wire.batch([*map(value_of, range(first, first + 20))], codec=Codec.GZIP)
        assert wire.produce(topic.broker, topic.name, data).error_code == 0
    topic.ends[0] = 200
    assert topic.wait_remote(200).read(version=3) == list(range(200))


@contextlib.contextmanager
def over_the_quota(topic):
    """Offsets 10 to 29 cannot be downloaded."""
    topic.cluster.alter_configs(
        BROKER, str(topic.broker.broker_id), {"remote.log.manager.fetch.max.bytes.per.second": "1"}
    )
    try:
        wire.fetch(topic.broker, topic.name, 0)  # the first download may be within the quota
        yield
    finally:
        topic.cluster.alter_configs(
            BROKER, str(topic.broker.broker_id), {"remote.log.manager.fetch.max.bytes.per.second": UNLIMITED}
        )


def test_the_console_does_not_take_a_pending_download_for_a_gap(cluster, topic):
    partition = TopicPartition(topic.name, 0)
    with cluster.client() as client:
        with over_the_quota(topic):
            assert "being downloaded" in responses(client, {partition: 20}, 0)[partition].problem
        assert eventually(lambda: responses(client, {partition: 20}, 0)[partition].batches)[0].base_offset == 20


def test_consume_waits_for_the_last_records_to_be_downloaded(cluster, topic):
    def fetches():
        return metric(topic.broker, f'kafka_server_brokertopicmetrics_totalfetchrequests_total{{topic="{topic.name}"')

    def lift_the_quota(before):
        eventually(lambda: fetches() >= before + 6)  # three empty responses, each after two reads
        topic.cluster.alter_configs(
            BROKER, str(topic.broker.broker_id), {"remote.log.manager.fetch.max.bytes.per.second": UNLIMITED}
        )

    with over_the_quota(topic), ThreadPoolExecutor(1) as pool:
        pool.submit(lift_the_quota, fetches())
        done = commands.run("consume", topic.name, "-b", cluster.bootstrap, "--last", "12", "-e", "-f", "%o ")
    assert done.out.split() == [str(offset) for offset in range(24, 36)], done.err


def test_the_fetch_quota_holds_back_only_remote_records(topic):
    broker = topic.broker
    with over_the_quota(topic):
        answer = wire.fetch(broker, topic.name, 20)
        assert (answer.error_code, records_in(answer), answer.high_watermark) == (0, [], 36)
        assert topic.read(30) == list(range(30, 36))
        assert metric(broker, "kafka_server_remotelogmanager_remote_fetch_throttle_time_max") > 0
    assert topic.read() == list(range(36))
    size = metric(broker, f'kafka_server_brokertopicmetrics_remotefetchbytes_total{{topic="{topic.name}"')
    assert 30 * len(value_of(0)) < size < 31 * len(value_of(0))


def test_an_absent_store_gives_retriable_errors_and_spares_local_records(topic, store):
    away = store.rename(store.with_name("away"))
    try:
        assert topic.fetch(0).error_code == E.KAFKA_STORAGE_ERROR
        assert topic.offset(topic.time_of(5)).error_code == E.KAFKA_STORAGE_ERROR
        assert [topic.offset(each).offset for each in (EARLIEST, topic.time_of(31))] == [0, 31]
        assert topic.append(1).read(30) == list(range(30, 38))
        with member_of(topic) as member:
            assert eventually(lambda: member.fetch(max_wait_ms=500).error_code) == E.KAFKA_STORAGE_ERROR
    finally:
        away.rename(store)
    assert read_back_offsets(topic) == list(range(38))


def read_back_offsets(topic):
    """With retries, as a client does."""
    return eventually(topic.read, ignoring=(AssertionError,))


@pytest.mark.parametrize("fault", ["changed", "missing"])
def test_a_damaged_object_is_an_error_until_it_is_repaired(topic, store, fault):
    part = part_of(store, topic, 10)
    good = part.read_bytes()
    part.unlink()
    if fault == "changed":
        part.write_bytes(good[:100] + b"?" + good[101:])
    assert [offset for offset, _ in records_in(topic.fetch(0))] == list(range(10))
    assert topic.fetch(10).error_code == topic.offset(topic.time_of(12)).error_code == E.CORRUPT_MESSAGE
    assert topic.read(20) == list(range(20, 36))
    assert part.name in topic.broker.log_file.read_text()
    part.write_bytes(good)
    assert read_back_offsets(topic) == list(range(36))


def test_a_store_that_hangs_delays_only_those_who_need_it(cluster, store):
    topic = remote_topic(cluster, 2).append(1, partition=1)
    part = part_of(store, topic, 0)
    saved = part.rename(store.with_name("saved"))
    os.mkfifo(part)  # opening it blocks until there is a writer
    try:
        request = wire.fetch_request(topic.name, 0, max_wait_ms=600_000)
        (answer,) = wire.call(topic.broker, request, wire.FETCH_VERSION).responses[0].partitions
        assert (answer.error_code, records_in(answer)) == (0, [])
        request.topics[0].partitions.append(FetchPartition(partition=1, partition_max_bytes=1 << 20))
        answers = wire.call(topic.broker, request, wire.FETCH_VERSION).responses[0].partitions
        assert [(each.error_code, len(records_in(each))) for each in answers] == [(0, 0), (0, 2)]
        assert topic.offset(topic.time_of(5), 10, timeout_ms=200).error_code == E.REQUEST_TIMED_OUT
        assert topic.append(1).read(10) == list(range(10, 38))
    finally:
        writer = os.open(part, os.O_RDWR)
        saved.replace(part)
        os.close(writer)
    assert read_back_offsets(topic) == list(range(38))


def test_a_follower_and_a_restarted_leader_serve_remote_records(chroot, tmp_path):
    with running_cluster(["odradek"] * 2, tmp_path, chroot, folder_settings(tmp_path / "store")) as cluster:
        topic = TieredTopic(cluster, configs=ALL_REMOTE, replication_factor=2)
        leader = leader_of(cluster, topic.name)
        topic.broker, follower = cluster.brokers[leader], cluster.brokers[1 - leader]
        topic.append(16)
        eventually(lambda: all(local_start(each, topic.name) == 32 for each in cluster.brokers))
        topic.broker = follower
        assert topic.read() == list(range(32))
        cluster.kill()
        cluster.start()
        cluster.wait_topic(topic.name, 1)
        assert read_back(cluster, topic.name, 1) == {0: [*map(value_of, range(32))]}

"""What clients see of a tiered topic. Apache Kafka stores its segments with `LocalTieredStorage`."""

import pytest

from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest
from odradek.network.protocol.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from odradek.network.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from odradek.network.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from odradek.network.protocol.messages.offset_for_leader_epoch import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)
from tests.support import wire
from tests.support.configs import TOPIC
from tests.support.polling import eventually
from tests.support.tiered_reads import (
    EARLIEST,
    EARLIEST_LOCAL,
    LATEST,
    LATEST_TIERED,
    MAX_TIMESTAMP,
    TieredTopic,
    records_in,
    running_tiered,
    value_of,
)
from tests.support.transactions import read_committed, transactional_producer

WITH_LOCAL_TAIL = {"local.retention.bytes": "10000"}
"""Of 17 batches, the last seven stay: a closed segment and two batches in the active one."""
ALL_REMOTE = {"local.retention.bytes": "-2", "local.retention.ms": "1000"}


@pytest.fixture(scope="module", params=["odradek", "kafka"])
def cluster(request, zookeeper, tmp_path_factory):
    directory = tmp_path_factory.mktemp(f"tiered-{request.param}")
    with running_tiered(request.param, directory, f"{zookeeper}/{directory.name}") as cluster:
        yield cluster


def with_local_tail(cluster):
    """Offsets 0 to 19 are remote, 20 to 29 in both tiers, and 30 to 33 local."""
    topic = TieredTopic(cluster, configs=WITH_LOCAL_TAIL).append(17).wait_remote(20)
    eventually(lambda: topic.offset(LATEST_TIERED).offset == 29)
    return topic


@pytest.fixture(scope="module")
def topic(cluster):
    return with_local_tail(cluster)


def place(answer):
    return answer.error_code, answer.offset, answer.timestamp, answer.leader_epoch


# Fetch


@pytest.mark.parametrize("start", [0, 1, 9, 10, 19, 20])
@pytest.mark.parametrize("isolation_level", [0, 1])
def test_every_record_is_read_once_across_the_tiers(topic, start, isolation_level):
    assert topic.read(start, isolation_level=isolation_level) == list(range(start, 34))


@pytest.mark.parametrize("version", [0, 2, 3, 4, 7, 11])
def test_earlier_versions_of_fetch(topic, version):
    assert topic.read(version=version) == list(range(34))
    assert topic.fetch(0, version=version).records[16] == (0 if version < 2 else 1 if version < 4 else 2)


def test_a_remote_fetch_reports_the_offsets_of_the_whole_log(topic):
    answer = topic.fetch(3)
    assert (answer.log_start_offset, answer.high_watermark, answer.last_stable_offset) == (0, 34, 34)
    assert records_in(answer)[0] == (2, value_of(2))
    assert topic.fetch(35).error_code == E.OFFSET_OUT_OF_RANGE


@pytest.mark.parametrize("limit", ["max_bytes", "partition_max_bytes"])
def test_the_first_batch_is_whole_and_the_rest_keeps_to_the_limit(topic, limit):
    assert [offset for offset, _ in records_in(topic.fetch(4, **{limit: 1}))] == [4, 5]
    answer = topic.fetch(2, **{limit: 7000})
    assert [offset for offset, _ in records_in(answer)] == [2, 3, 4, 5]
    assert len(answer.records) <= 7000


def test_remote_records_do_not_wait_for_min_bytes(topic):
    assert records_in(topic.fetch(0, min_bytes=10_000_000, max_wait_ms=600_000))


def test_a_session_reads_remote_and_local_partitions_to_their_ends(cluster):
    topic = TieredTopic(cluster, 4, WITH_LOCAL_TAIL).append(2, 1)
    for number in (0, 2, 3):
        topic.append(17, number)
    for number in (0, 2, 3):
        topic.wait_remote(20, number)
    read, changed, session, epoch = [[] for _ in range(4)], range(4), 0, 0
    with wire.connected(topic.broker) as connection:
        while [len(each) for each in read] != topic.ends:
            assert epoch < 200
            wanted = [
                FetchPartition(partition=each, fetch_offset=len(read[each]), partition_max_bytes=7000)
                for each in changed
            ]
            topics = [FetchTopic(topic=topic.name, partitions=wanted)] if wanted else []
            request = FetchRequest(max_wait_ms=500, min_bytes=1, session_id=session, session_epoch=epoch, topics=topics)
            response = connection.call(request, wire.FETCH_VERSION)
            assert (response.error_code, bool(response.session_id)) == (0, True)
            answers = [answer for each in response.responses for answer in each.partitions]
            for answer in answers:
                assert answer.error_code == 0
                read[answer.partition_index] += [offset for offset, _ in records_in(answer)]
            changed, session, epoch = [each.partition_index for each in answers], response.session_id, epoch + 1
    assert read == [list(range(end)) for end in topic.ends]


def test_one_response_has_several_remote_partitions_only_on_odradek(cluster):
    topic = TieredTopic(cluster, 2, ALL_REMOTE).append(1).append(1, 1).wait_remote(2).wait_remote(2, 1)
    assert topic.read() == topic.read(partition=1) == [0, 1]
    request = wire.fetch_request(topic.name, 0)
    request.topics[0].partitions.append(FetchPartition(partition=1, partition_max_bytes=10_000))

    def served():
        answers = wire.call(topic.broker, request, wire.FETCH_VERSION).responses[0].partitions
        return sum(bool(each.records) for each in answers)

    assert eventually(served) == {"odradek": 2, "kafka": 1}[topic.broker.kind]


def test_a_missing_object_is_an_error_and_no_gap(cluster):
    topic = TieredTopic(cluster, configs=ALL_REMOTE)
    mark = wire.fresh_name().encode()
    assert wire.produce(topic.broker, topic.name, wire.batch([mark])).error_code == 0
    topic.wait_remote(1)
    store = topic.broker.directory.with_name("store")
    (found,) = (path for path in store.rglob("0*.log") if mark in path.read_bytes())
    found.unlink()
    expected = {"odradek": E.CORRUPT_MESSAGE, "kafka": E.UNKNOWN_SERVER_ERROR}
    assert topic.fetch(0).error_code == expected[topic.broker.kind]


@pytest.mark.parametrize("marker", ["remote", "local"])
def test_read_committed_hides_a_transaction_whose_marker_is_segments_later(cluster, marker):
    topic = TieredTopic(cluster, configs={"local.retention.bytes": "-2"})
    producer = transactional_producer(cluster.bootstrap, wire.fresh_name("tx"))

    def begin(value):
        producer.begin_transaction()
        producer.produce(topic.name, value, partition=0)
        assert producer.flush(60) == 0

    begin(b"committed")
    producer.commit_transaction(60)
    begin(b"aborted")
    topic.ends[0] = 3
    topic.append(17)
    assert topic.offset(LATEST, isolation_level=1).offset == 2
    assert topic.offset(LATEST_TIERED).offset == -1  # nothing is uploaded beyond the last stable offset
    producer.abort_transaction(60)
    topic.ends[0] += 1
    wire.wait_for_end(topic.broker, topic.name, 38)
    topic.append(17 if marker == "remote" else 0)
    topic.cluster.alter_configs(TOPIC, topic.name, {"local.retention.bytes": "10000"})
    topic.wait_remote(38 if marker == "remote" else 3)
    assert (topic.offset(LATEST_TIERED).offset >= 37) == (marker == "remote")

    assert [each.first_offset for each in topic.fetch(0, isolation_level=1).aborted_transactions] == [2]
    assert not topic.fetch(0).aborted_transactions
    assert (2, b"aborted") in records_in(topic.fetch(0))
    seen = [message.offset() for message in read_committed(cluster.bootstrap, topic.name, [0])[0]]
    assert seen == [offset for offset in range(topic.ends[0]) if offset not in (1, 2, 37)]


# Offsets


def test_the_ends_of_both_tiers(topic):
    found = {each: place(topic.offset(each)) for each in (EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, LATEST)}
    assert found == {
        EARLIEST: (0, 0, -1, 0),
        EARLIEST_LOCAL: (0, 20, -1, 0),
        LATEST_TIERED: (0, 29, -1, 0),
        LATEST: (0, 34, -1, 0),
    }
    assert place(topic.offset(MAX_TIMESTAMP)) == (0, 33, topic.time_of(33), 0)


@pytest.mark.parametrize("configs", [{"remote.storage.enable": "false"}, {"local.retention.bytes": "-2"}])
def test_the_ends_of_a_topic_without_remote_segments(cluster, configs):
    topic = TieredTopic(cluster, configs=configs).append(1)
    assert place(topic.offset(EARLIEST_LOCAL)) == (0, 0, -1, 0)
    assert place(topic.offset(LATEST_TIERED)) == (0, -1, -1, -1)


@pytest.mark.parametrize("version", [1, 9])
def test_a_search_by_time_covers_both_tiers(topic, version):
    for offset in (0, 1, 9, 10, 15, 19, 20, 29, 30, 33):
        answer = topic.offset(topic.time_of(offset) - 5, version)
        assert place(answer) == (0, offset, topic.time_of(offset), 0 if version >= 4 else -1)
    assert place(topic.offset(topic.time_of(34), version)) == (0, -1, -1, -1)


def test_version_0_and_the_largest_timestamp_see_remote_records_only_on_odradek(cluster):
    topic = TieredTopic(cluster, configs=WITH_LOCAL_TAIL)
    assert wire.produce(topic.broker, topic.name, wire.batch([b"v"], timestamps=[topic.time_of(1000)])).error_code == 0
    topic.ends[0] = 1
    topic.append(17).wait_remote(21)
    wanted = ListOffsetsPartition(timestamp=EARLIEST, max_num_offsets=1)
    request = ListOffsetsRequest(replica_id=-1, topics=[ListOffsetsTopic(name=topic.name, partitions=[wanted])])
    earliest = wire.call(topic.broker, request, 0).topics[0].partitions[0].old_style_offsets
    expected = {"odradek": ([0], 0), "kafka": ([21], 34)}[topic.broker.kind]
    assert (earliest, topic.offset(MAX_TIMESTAMP).offset) == expected


def test_the_end_of_an_epoch(topic):
    asked = OffsetForLeaderTopic(topic=topic.name, partitions=[OffsetForLeaderPartition(leader_epoch=0)])
    (answer,) = wire.call(topic.broker, OffsetForLeaderEpochRequest(topics=[asked]), 4).topics[0].partitions
    assert (answer.error_code, answer.leader_epoch, answer.end_offset) == (0, 0, 34)


# Deletion


@pytest.mark.parametrize(("start", "local_start"), [(3, 20), (14, 20), (24, 24)])
def test_delete_records_moves_the_start_of_both_tiers(cluster, start, local_start):
    topic = with_local_tail(cluster)
    asked = DeleteRecordsTopic(name=topic.name, partitions=[DeleteRecordsPartition(offset=start)])
    (answer,) = wire.call(topic.broker, DeleteRecordsRequest(topics=[asked], timeout_ms=30_000), 2).topics[0].partitions
    assert (answer.error_code, answer.low_watermark) == (0, start)
    assert [topic.offset(each).offset for each in (EARLIEST, 0, EARLIEST_LOCAL)] == [start, start, local_start]
    assert topic.fetch(start - 1).error_code == E.OFFSET_OUT_OF_RANGE
    assert topic.fetch(start).log_start_offset == start
    assert topic.read(start) == list(range(start, 34))


def test_retention_by_size_counts_both_tiers(cluster):
    topic = with_local_tail(cluster)
    topic.cluster.alter_configs(TOPIC, topic.name, {"retention.bytes": "30000"})
    eventually(lambda: topic.offset(EARLIEST).offset)
    assert [topic.offset(each).offset for each in (EARLIEST, EARLIEST_LOCAL)] == [10, 20]
    assert topic.fetch(9).error_code == E.OFFSET_OUT_OF_RANGE
    assert topic.read(10) == list(range(10, 34))


def test_retention_by_time_deletes_remote_segments(cluster):
    topic = TieredTopic(cluster, configs=WITH_LOCAL_TAIL)
    topic.began_ms -= 7_200_000
    topic.append(5).began_ms += 7_200_000
    topic.append(12).wait_remote(20)
    assert topic.offset(EARLIEST).offset == 0
    topic.cluster.alter_configs(TOPIC, topic.name, {"retention.ms": "3600000"})
    assert eventually(lambda: topic.offset(EARLIEST).offset) == 10
    assert topic.read(10) == list(range(10, 34))


def test_local_retention_by_time_moves_the_active_segment_too(cluster):
    topic = TieredTopic(cluster, configs=ALL_REMOTE)
    topic.append(1).wait_remote(2)
    assert [topic.offset(each).offset for each in (EARLIEST, LATEST_TIERED, LATEST)] == [0, 1, 2]
    assert topic.read() == [0, 1]
    assert topic.append(1).read() == [0, 1, 2, 3]


# Validation

COMPACTED = "Remote log storage is unsupported for the compacted topics"
INVALID = "Invalid value {} for configuration local.retention.{}: Value must {}"
REFUSED = [
    ({"cleanup.policy": "compact"}, COMPACTED),
    ({"cleanup.policy": "compact,delete"}, COMPACTED),
    (
        {"retention.bytes": "100", "local.retention.bytes": "101"},
        INVALID.format(101, "bytes", "not be more than retention.bytes property value: 100"),
    ),
    (
        {"retention.bytes": "100", "local.retention.bytes": "-1"},
        INVALID.format(-1, "bytes", "not be -1 as retention.bytes value is set as 100."),
    ),
    (
        {"retention.ms": "100", "local.retention.ms": "101"},
        INVALID.format(101, "ms", "not be more than retention.ms property value: 100"),
    ),
    ({"local.retention.ms": "-1"}, INVALID.format(-1, "ms", "not be -1 as retention.ms value is set as 604800000.")),
    ({"local.retention.ms": "-3"}, INVALID.format(-3, "ms", "be at least -2")),
]


def alter(topic, configs):
    changes = [AlterableConfig(name=name, value=value) for name, value in configs.items()]
    resource = AlterConfigsResource(resource_type=TOPIC, resource_name=topic.name, configs=changes)
    (answer,) = wire.call(topic.broker, IncrementalAlterConfigsRequest(resources=[resource]), 1).responses
    return answer.error_code, answer.error_message


@pytest.mark.parametrize(("configs", "message"), REFUSED, ids=[str(configs) for configs, _ in REFUSED])
def test_configs_that_a_tiered_topic_cannot_have(topic, configs, message):
    entries = [
        CreatableTopicConfig(name=name, value=value)
        for name, value in {"remote.storage.enable": "true", **configs}.items()
    ]
    wanted = CreatableTopic(name=wire.fresh_name(), num_partitions=1, replication_factor=1, configs=entries)
    (created,) = wire.call(topic.broker, CreateTopicsRequest(topics=[wanted], timeout_ms=30_000), 7).topics
    assert (created.error_code, created.error_message) == (E.INVALID_CONFIG, message)
    code, text = alter(topic, configs)
    assert (code, text.endswith(message)) == (E.INVALID_CONFIG, True), text


def test_disabling_needs_a_decision_on_the_remote_data_only_on_odradek(cluster):
    """Kafka has Odradek's rules only in KRaft mode."""
    topic = TieredTopic(cluster)
    changes = [
        {"remote.log.copy.disable": "true", "local.retention.bytes": "-2"},
        {"remote.storage.enable": "false"},
        {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"},
    ]
    expected = {"odradek": [0, E.INVALID_CONFIG, 0], "kafka": [E.INVALID_CONFIG, 0, E.INVALID_CONFIG]}
    assert [alter(topic, each)[0] for each in changes] == expected[topic.broker.kind]


def test_an_existing_topic_can_be_tiered(cluster):
    topic = TieredTopic(cluster, configs={"remote.storage.enable": "false", **WITH_LOCAL_TAIL}).append(17)
    assert topic.offset(EARLIEST_LOCAL).offset == 0
    assert alter(topic, {"remote.storage.enable": "true"})[0] == 0
    assert topic.wait_remote(20).read() == list(range(34))

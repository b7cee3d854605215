"""``odradek copy`` stores the records of a range unchanged, and its group passes only those that were stored."""

import signal
import time

import pytest
from confluent_kafka import Producer

from odradek.cli.records.consuming.member import GroupMember
from odradek.log.records.batch import RecordBatch
from odradek.log.records.compression.codecs import Codec
from odradek.log.records.record import encode_record, record_bytes
from odradek.network.client.connection import Connection
from odradek.network.client.connection_pool import ConnectionPool
from odradek.network.protocol.messages.offset_commit import OffsetCommitRequest
from odradek.network.protocol.messages.produce import ProduceResponse
from tests.contract.test_consume_command import committed, write
from tests.contract.test_consume_selection import with_hours
from tests.contract.test_produce_command import numbers, stored, values
from tests.support import commands, wire
from tests.support.cluster import running_cluster
from tests.support.lost_responses import lose_responses
from tests.support.terminals import running_command, terminal
from tests.unit.cli.records.test_lines import sealed


def copy(cluster, *arguments, **more):
    return commands.run("copy", "-b", cluster.bootstrap, *arguments, **more)


def filled(cluster, records, **options):
    topic = cluster.create_topic()
    assert wire.produce(cluster.brokers[0], topic, wire.batch(records, **options)).error_code == 0
    return topic


def on_each_response(monkeypatch, act):
    receive = Connection.receive_response

    def receive_and_act(connection, *arguments):
        response = receive(connection, *arguments)
        if isinstance(response, ProduceResponse):
            act(response.responses[0].partition_responses[0].error_code)
        return response

    monkeypatch.setattr(Connection, "receive_response", receive_and_act)


def test_records_keep_their_bytes_and_times(cluster):
    source, target, now = cluster.create_topic(), cluster.create_topic(), wire.now_ms()
    records = [
        (0, None, None, ()),
        (-9, b"", b"\0\xff", [("h", None), ("h", b"\xfe")]),
        (7, b"\xff", b"", [("é", b"")]),
    ]
    data = b"".join(encode_record(index, delta, *rest) for index, (delta, *rest) in enumerate(records))
    assert wire.produce(cluster.brokers[0], source, sealed(data, 3, now, now + 7)).error_code == 0
    done = copy(cluster, source, target, "--json")
    assert (done.json, done.err) == ([{"source": source, "target": target, "records": 3, "dry_run": False}], "")
    assert [each.timestamp for each in stored(cluster, target)[0]] == [now, now - 9, now + 7]
    assert record_bytes(RecordBatch(wire.fetch(cluster.brokers[0], target, 0).records)) == data


def test_header_names_stay_as_they_are_when_a_batch_is_split(cluster):
    source, target = cluster.create_topic(), cluster.create_topic(configs={"max.message.bytes": "900"})
    now = wire.now_ms()
    records = [encode_record(n, -n, None, bytes(500), [("name", None)]).replace(b"name", b"na\xffe") for n in (0, 1)]
    assert wire.produce(cluster.brokers[0], source, sealed(b"".join(records), 2, now, now)).error_code == 0
    assert copy(cluster, source, target).code == 0
    assert [each.timestamp for each in stored(cluster, target)[0]] == [now, now - 1]
    assert bytes(wire.fetch(cluster.brokers[0], target, 0).records).count(b"na\xffe") == 2


@pytest.mark.parametrize(("options", "codec"), [([], Codec.ZSTD), (["--compression", "lz4"], Codec.LZ4)])
def test_a_record_that_fits_only_compressed_is_copied(cluster, options, codec):
    source, target = filled(cluster, [bytes(3_000_000)], codec=Codec.ZSTD), cluster.create_topic()
    assert copy(cluster, source, target, *options).code == 0
    assert RecordBatch(wire.fetch(cluster.brokers[0], target, 0).records).codec == codec


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("--since 6h --until 4h", [1, 3]),
        ("--last 2", [3, 4]),
        ("-p 0 --offset 1 --max 2", [1, 2]),
        ("--filter-value 3", [3]),
    ],
)
def test_ranges_and_their_dry_runs(cluster, options, expected):
    source, target = with_hours(cluster, [9, 5, 0], [5, 1]), cluster.create_topic()
    assert copy(cluster, source, target, *options.split(), "--dry-run").out.startswith(
        f"Would copy {len(expected)} rec"
    )
    assert copy(cluster, source, target, *options.split()).out.startswith(f"Copied {len(expected)} rec")
    assert list(map(int, values(cluster, target))) == expected


def test_a_copy_into_its_own_source_ends_and_repeats_nothing_despite_a_rebalance(cluster, monkeypatch):
    members, join = [], GroupMember.join
    monkeypatch.setattr(GroupMember, "join", lambda member, topics: members.append(member) or join(member, topics))
    on_each_response(monkeypatch, lambda code: len(members) == 1 and members[0].check(["another topic"]))
    records = [b"%d" % number + bytes(100_000) for number in range(9)]
    topic = filled(cluster, records)
    assert wire.produce(cluster.brokers[0], topic, wire.batch(records)).error_code == 0
    assert copy(cluster, topic, topic, "-g", wire.fresh_name("group"), "--force").code == 0
    assert (values(cluster, topic) == records * 4, len(members)) == (True, 2)


def test_partitions_that_other_members_have_are_reported(cluster, monkeypatch):
    source, join = cluster.create_topic(partitions=3), GroupMember.join
    monkeypatch.setattr(GroupMember, "join", lambda member, topics: join(member, topics)[:1])
    done = copy(cluster, source, cluster.create_topic(), "-g", wire.fresh_name("group"))
    assert "other members of the group have 2 partitions" in done.err


def test_a_group_passes_only_what_a_slow_target_has_stored(cluster, monkeypatch):
    records = [*numbers(5), bytes(3000), *numbers(44)]
    source, group = filled(cluster, records), wire.fresh_name("group")
    small, large = cluster.create_topic(configs={"max.message.bytes": "2000"}), cluster.create_topic()
    on_each_response(monkeypatch, lambda code: time.sleep(1.2 if code else 0))
    done = copy(cluster, source, small, "-g", group)
    assert (done.code, "MESSAGE_TOO_LARGE" in done.err) == (1, True), done
    assert done.err.endswith(f"; 5 records were stored; stopped at offset 5 of {source}-0\n")
    assert copy(cluster, source, large, "-g", group, "--dry-run").out.startswith("Would copy 45 records")
    assert committed(cluster, group) == {0: 5}
    assert copy(cluster, source, large, "-g", group).code == 0
    assert values(cluster, small) + values(cluster, large) == records
    assert copy(cluster, source, large, "-g", group).out.startswith("Copied 0 records")


def test_a_group_does_not_pass_records_without_a_response(cluster, monkeypatch):
    source, target, group = filled(cluster, numbers(3)), cluster.create_topic(), wire.fresh_name("group")
    lose_responses(monkeypatch, ProduceResponse, lambda number: True)
    done = copy(cluster, source, target, "-g", group, "--request-timeout-ms", "2000")
    assert (done.code, "0 records were stored and 3 more may have been" in done.err) == (1, True), done
    assert committed(cluster, group) == {0: 0}


def test_a_signal_ends_it_where_a_repetition_goes_on(cluster, monkeypatch):
    source, target, group = cluster.create_topic(), cluster.create_topic(), wire.fresh_name("group")
    for first in range(0, 36, 9):
        write(cluster, source, [f"{number} {'x' * 100_000}" for number in range(first, first + 9)])
    signals = [signal.SIGTERM]
    on_each_response(monkeypatch, lambda code: signals and signal.raise_signal(signals.pop()))
    done = copy(cluster, source, target, "-g", group)
    assert (done.code, "received SIGTERM; 9 records were stored" in done.err) == (143, True), done
    assert copy(cluster, source, target, "-g", group).code == 0
    assert values(cluster, target) == values(cluster, source)


@pytest.mark.parametrize(("choice", "code", "expected"), [("fail", 1, [0]), ("skip", 0, [0, 2]), ("raw", 0, [0, 1, 2])])
def test_a_record_that_the_filter_cannot_judge(cluster, choice, code, expected):
    records = [b'{"n": 1}', b"broken", b'{"n":  2}', b"{}"]
    source, target = filled(cluster, records), cluster.create_topic()
    done = copy(cluster, source, target, "--filter", "n", "--on-decode-error", choice)
    assert (done.code, "the value is not JSON" in done.err) == (code, True), done
    assert values(cluster, target) == [records[each] for each in expected]


@pytest.mark.parametrize(
    ("configs", "warning"),
    [
        ({"retention.ms": "3600000"}, "past the retention"),
        ({"message.timestamp.type": "LogAppendTime"}, "replaces the"),
    ],
)
def test_a_dry_run_warns_of_what_the_target_does_to_timestamps(cluster, configs, warning):
    done = copy(cluster, with_hours(cluster, [0, 5]), cluster.create_topic(configs=configs), "--dry-run")
    assert (done.code, done.err.count(warning)) == (0, 1), done


def test_the_default_retention_is_warned_of_where_it_counts_from_the_timestamps(cluster):
    done = copy(cluster, with_hours(cluster, [8 * 24]), cluster.create_topic())
    assert (done.code, "past the retention" in done.err) == (0, cluster.brokers[0].kind == "kafka"), done


def test_a_copy_into_its_own_source_asks_first(cluster):
    topic = filled(cluster, numbers(3))
    assert copy(cluster, topic, topic, "--dry-run").code == 0
    for refused in (copy(cluster, topic, topic), copy(cluster, topic, topic, stdin=b"n\n")):
        assert (refused.code, "nothing was copied; use --force" in refused.err) == (130, True), refused
    assert values(cluster, topic) == numbers(3)
    assert copy(cluster, topic, topic, stdin=b"y\n").code == 0
    assert values(cluster, topic) == numbers(3) * 2


def test_a_group_without_committed_offsets_says_where_it_starts(cluster):
    source, target, group = filled(cluster, numbers(3)), cluster.create_topic(), wire.fresh_name("group")
    for options in (["--dry-run"], []):
        assert (
            f"no committed offsets, so it starts at offset 0 of {source}-0"
            in copy(cluster, source, target, "-g", group, *options).err
        )
    assert copy(cluster, source, target, "-g", group).err == ""


def test_a_run_that_copies_nothing_renews_the_position(cluster, monkeypatch):
    source, target, group = filled(cluster, numbers(3)), cluster.create_topic(), wire.fresh_name("group")
    assert copy(cluster, source, target, "-g", group).code == 0
    renewed, call = set(), ConnectionPool.call

    def noting(pool, address, message, *arguments, **more):
        if isinstance(message, OffsetCommitRequest):
            renewed.update(each.committed_offset for topic in message.topics for each in topic.partitions)
        return call(pool, address, message, *arguments, **more)

    monkeypatch.setattr(ConnectionPool, "call", noting)
    assert copy(cluster, source, target, "-g", group).out.startswith("Copied 0 records")
    assert renewed == {3}


def keyed(cluster, partitions, partitioner):
    topic = cluster.create_topic(partitions=partitions)
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "partitioner": partitioner})
    for number in range(60):
        producer.produce(topic, "v", f"k{number}")
    assert producer.flush(30) == 0
    return topic


@pytest.mark.parametrize(
    ("partitions", "writer", "options", "advice"),
    [
        (1, "consistent_random", [], "follow librdkafka's hash, so the new ones"),
        (1, "consistent_random", ["--partitioner=java"], "; add --partitioner librdkafka"),
        (1, "consistent_random", ["--partitioner=librdkafka"], None),
        (1, "murmur2_random", [], None),
        (1, "murmur2_random", ["--partitioner=librdkafka"], "; add --partitioner java"),
        (1, "fnv1a_random", [], "in two partitions\n"),
        (6, "consistent_random", [], "; add --ignore-partition --partitioner librdkafka"),
        (6, "murmur2_random", [], None),
    ],
)
def test_a_target_whose_keys_follow_another_hash_is_warned_of(cluster, partitions, writer, options, advice):
    done = copy(cluster, keyed(cluster, partitions, "murmur2_random"), keyed(cluster, 6, writer), "--dry-run", *options)
    assert (done.code, done.err == "" if advice is None else advice in done.err) == (0, True), done


def test_a_mistyped_target_is_not_created(cluster):
    source, target = filled(cluster, numbers(1)), wire.fresh_name()
    done = copy(cluster, source, target)
    assert (done.code, "UNKNOWN_TOPIC_OR_PARTITION" in done.err, target in done.err) == (1, True, True), done
    assert target not in commands.run("topics", "list", "-b", cluster.bootstrap).out


def test_another_cluster(cluster, zookeeper, tmp_path, monkeypatch):
    source = filled(cluster, numbers(3))
    with running_cluster(["odradek"], tmp_path, f"{zookeeper}/{wire.fresh_name()}") as other:
        other.create_topic(source)
        (tmp_path / "client").write_text(f"bootstrap.servers={other.bootstrap}\n")
        (tmp_path / "profiles").write_text(f'[new]\nbootstrap-server = "{other.bootstrap}"\n')
        monkeypatch.setenv("ODRADEK_PROFILES", str(tmp_path / "profiles"))
        for option in (f"--to={other.bootstrap}", f"--to-command-config={tmp_path / 'client'}", "--to-profile=new"):
            done = copy(cluster, source, source, option)
            assert (done.code, done.err.count("schema ids are not translated")) == (0, 1), done
        assert (values(other, source), values(cluster, source)) == (numbers(3) * 3, numbers(3))
    done = copy(cluster, source, source, "--to", other.bootstrap, "--request-timeout-ms", "300")
    assert (done.code, other.bootstrap in done.err, cluster.bootstrap in done.err) == (1, True, False), done
    assert copy(cluster, source, source, "--to", cluster.bootstrap).code == 130
    assert copy(cluster, source, source, "--to", cluster.bootstrap, "--force").err == ""


def test_a_terminal_shows_the_progress(cluster):
    line = ("copy", filled(cluster, numbers(10)), cluster.create_topic(), "-b", cluster.bootstrap)
    with terminal() as (screen, device), running_command(*line, stdout=device, stderr=device) as process:
        shown = b""
        while b"Copied 10 records" not in shown:
            shown += screen.read(65536)
        assert process.wait(60) == 0
    assert b"100%" in shown

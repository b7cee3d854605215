"""``odradek consume``: where it starts and stops, what it prints, and how it ends."""

import json
import os
import re
import select
import signal
import subprocess

import pytest
from confluent_kafka import Consumer

from odradek.cli.records.bench_loads import ConsumeLoad
from odradek.container.kafka_tools import run as run_tool
from odradek.log.records.record import BatchBuilder
from odradek.network.client.group_offsets import commit_offsets, fetch_offsets
from odradek.network.http_client import basic_credentials
from tests.support import commands, wire
from tests.support.platforms import linux_only
from tests.support.polling import eventually
from tests.support.schema_registries import mock_registry
from tests.support.terminals import Output, running_command, terminal
from tests.support.transactions import transactional_producer, wait_none_open

NEEDS_POLL = pytest.mark.skipif(not hasattr(select, "poll"), reason="only poll notices a closed pipe without a write")

MINUTE_MS = 60_000


def consume(cluster, *arguments):
    return commands.run("consume", "-b", cluster.bootstrap, *arguments)


def printed(cluster, *arguments):
    done = consume(cluster, *arguments)
    assert (done.code, done.err) == (0, "")
    return done.out.splitlines()


def running(cluster, *arguments, stdout=subprocess.PIPE, **streams):
    return running_command("consume", "-b", cluster.bootstrap, *arguments, stdout=stdout, **streams)


def write(cluster, topic, values, partition=0, **options):
    batch = wire.batch([str(value).encode() for value in values], **options)
    assert wire.produce(cluster.brokers[0], topic, batch, partition=partition).error_code == 0


def numbers(lines):
    return sorted(map(int, lines))


def committed(cluster, group):
    with cluster.client() as client:
        return {number: each.offset for (_, number), each in fetch_offsets(client, group).items()}


@pytest.fixture(scope="module")
def minutes(cluster):
    """Record N is N and a half minutes old, for N from 59 to 0. Partition 2 has only old ones, partition 3 none."""
    topic, now = cluster.create_topic(partitions=4), wire.now_ms()
    for partition, ages in enumerate([range(39, 0, -2), range(38, -1, -2), range(59, 39, -1)]):
        write(cluster, topic, ages, partition, timestamps=[now - age * MINUTE_MS - MINUTE_MS // 2 for age in ages])
    return topic, now


@pytest.fixture(scope="module")
def odd(cluster):
    topic, builder = cluster.create_topic(configs={"retention.ms": "-1"}), BatchBuilder()
    builder.append(1_769_860_800_250, b"k\xff", b"\x1b]0;title\x07 100%", [("a\x1b", b"1"), ("b", None)])
    builder.append(1_769_860_800_251, None, None)
    assert wire.produce(cluster.brokers[0], topic, builder.build()).error_code == 0
    return topic


class TestRanges:
    def test_exit_at_end_reads_everything(self, cluster, minutes):
        assert numbers(printed(cluster, minutes[0], "-e")) == list(range(60))
        assert printed(cluster, minutes[0], "-e", "-p", "3") == []
        assert len(printed(cluster, minutes[0], "-e", "-n", "100")) == 60

    @pytest.mark.parametrize("count", [1, 7, 45, 1000])
    def test_last_counts_all_partitions_together(self, cluster, minutes, count):
        assert numbers(printed(cluster, minutes[0], "--last", str(count), "-e")) == list(range(min(60, count)))

    def test_since_and_until(self, cluster, minutes):
        topic, now = minutes
        since, until = (str(now - age * MINUTE_MS) for age in (45, 10))
        assert numbers(printed(cluster, topic, "--since", since, "--until", until)) == list(range(10, 45))
        assert numbers(printed(cluster, topic, "--until", until, "--last", "3")) == [10, 11, 12]
        assert numbers(printed(cluster, topic, "--since", "2h", "--until", "2999-01-01")) == list(range(60))
        assert printed(cluster, topic, "--since", "1s", "-e") == []

    def test_a_time_in_seconds_gets_a_warning(self, cluster, minutes):
        done = consume(cluster, minutes[0], "--until", str(minutes[1] // 1000))
        assert (done.code, done.out) == (0, "")
        assert "is read as milliseconds since 1970" in done.err

    def test_offsets(self, cluster, minutes):
        assert printed(cluster, minutes[0], "-p", "2", "-o", "18", "-e") == ["41", "40"]
        assert printed(cluster, minutes[0], "-p", "2", "-o", "20", "-e") == []
        beyond = consume(cluster, minutes[0], "-p", "2", "-o", "21", "-e")
        assert beyond.code == 1
        assert "(OFFSET_OUT_OF_RANGE); use an offset from " in beyond.err

    def test_a_short_timeout_does_not_cut_off_existing_records(self, cluster, minutes):
        assert len(printed(cluster, minutes[0], "--from-beginning", "--timeout-ms", "1")) == 60

    def test_markers_and_aborted_records_do_not_count(self, cluster):
        topic = cluster.create_topic()
        producer = transactional_producer(cluster.bootstrap, wire.fresh_name("id"))
        for values, end in [(range(3), producer.commit_transaction), (range(100, 600), producer.abort_transaction)]:
            producer.begin_transaction()
            for value in values:
                producer.produce(topic, str(value))
            producer.flush()
            end()
        wait_none_open(cluster, topic, [0])
        producer.begin_transaction()
        producer.produce(topic, "700")
        producer.flush()
        assert consume(cluster, topic, "--last", "2", "-e", "--read-committed").out.split() == ["1", "2"]
        assert printed(cluster, topic, "--last", "2", "-e", "--read-uncommitted") == ["599", "700"]
        assert consume(cluster, topic, "-e", "--read-committed").out.split() == ["0", "1", "2"]
        producer.abort_transaction()

    def test_many_partitions_with_more_than_one_response(self, cluster):
        topic = cluster.create_topic(partitions=40)
        for partition in range(40):
            write(cluster, topic, [f"{partition} {number} {'x' * 1000}" for number in range(300)], partition)
        seen = {}
        for line in printed(cluster, topic, "-e"):
            seen.setdefault(line.split()[0], []).append(int(line.split()[1]))
        assert list(seen.values()) == [list(range(300))] * 40


class TestTopics:
    def test_names_and_patterns(self, cluster):
        prefix = wire.fresh_name()
        for name in ("a", "b", "bb"):
            write(cluster, cluster.create_topic(f"{prefix}.{name}"), [name])
        assert sorted(printed(cluster, f"{prefix}.a", f"{prefix}.bb", f"{prefix}.a", "-e")) == ["a", "bb"]
        assert sorted(printed(cluster, "-r", f"{prefix}.[ab]", "-e", "--print-offset")) == [
            f"{prefix}.a-0:0\ta",
            f"{prefix}.b-0:0\tb",
        ]
        assert consume(cluster, "-r", f"{prefix}.c", "-e").err.startswith("odradek: no topic matches")

    def test_new_topics_and_partitions_are_read_from_their_start(self, cluster):
        topic = cluster.create_topic()
        write(cluster, topic, ["old", "last"])
        with running(cluster, "-r", f"{topic}.*", "--last", "1") as process:
            output = Output(process.stdout)
            assert output.wait_for(1) == ["last"]
            write(cluster, cluster.create_topic(f"{topic}.new"), ["topic 1", "topic 2"])
            cluster.add_partitions(topic, 2)
            write(cluster, topic, ["partition 1", "partition 2"], 1)
            assert sorted(output.wait_for(5)) == ["last", "partition 1", "partition 2", "topic 1", "topic 2"]

    def test_a_topic_that_is_created_again_is_read_from_its_start(self, cluster):
        topic = cluster.create_topic()
        write(cluster, topic, ["old"])
        with running(cluster, "-r", topic, "--from-beginning") as process:
            output = Output(process.stdout)
            output.wait_for(1)
            cluster.delete_topic(topic)
            cluster.create_topic(topic)
            write(cluster, topic, ["first", "second"])
            eventually(lambda: output.lines()[-2:] == ["first", "second"], output.lines)


class TestOutput:
    def test_format(self, cluster, odd):
        form = r"%t/%p/%o %T %d{iso} %K:%k{hex} %V:%v{base64} 5%%\x25\t{\\}\n"
        assert printed(cluster, odd, "-e", "-f", form, "--null-marker", "-") == [
            f"{odd}/0/0 1769860800250 2026-01-31T12:00:00.250Z 2:6bff 15:G10wO3RpdGxlByAxMDAl 5%%\t{{\\}}",
            f"{odd}/0/1 1769860800251 2026-01-31T12:00:00.251Z -1:- -1:- 5%%\t{{\\}}",
        ]

    def test_a_pipe_gets_the_bytes_and_a_terminal_gets_escapes(self, cluster, odd):
        arguments = [odd, "-e", "-f", r"%k %s %h\n"]
        with running(cluster, *arguments) as process:
            assert process.stdout.read() == b"k\xff \x1b]0;title\x07 100% a\x1b=1,b=null\nnull null \n"
        with terminal() as (screen, device), running(cluster, *arguments, stdout=device):
            assert Output(screen).wait_for(2) == [r"k\xff \x1b]0;title\x07 100% a\x1b=1,b=null", "null null "]
        with terminal() as (screen, device), running(cluster, odd, "-e", stdout=device):
            assert Output(screen).wait_for(2) == [r"\x1b]0;title\x07 100%", "null"]

    def test_a_terminal_is_told_that_it_waits_at_the_end(self, cluster, odd):
        with terminal() as (screen, device), running(cluster, odd, stdout=device, stderr=device):
            [said] = Output(screen).wait_for(1)
        assert said.startswith("Waiting at the end for new records; add --from-beginning")
        with terminal() as (screen, device), running(cluster, odd, "--from-beginning", stdout=device, stderr=device):
            assert Output(screen).wait_for(2) == [r"\x1b]0;title\x07 100%", "null"]

    @pytest.mark.parametrize("separator", ["", "%s", "{hex}", "\\n"])
    def test_the_key_separator_is_text(self, cluster, odd, separator):
        assert printed(cluster, odd, "-e", "--last", "1", "--print-key", "--key-separator", separator) == [
            f"null{separator}null"
        ]

    def test_json(self, cluster, odd):
        assert json.loads(printed(cluster, odd, "-e", "--json")[0]) == {
            "topic": odd,
            "partition": 0,
            "partition_count": 1,
            "offset": 0,
            "timestamp": 1_769_860_800_250,
            "key": {"base64": "a/8="},
            "value": "\x1b]0;title\x07 100%",
            "headers": [{"key": "a\x1b", "value": "1"}, {"key": "b", "value": None}],
        }

    @pytest.mark.parametrize("count", [pytest.param(1, marks=NEEDS_POLL), 50_000])
    @pytest.mark.parametrize("form", [[], ["--json"]])
    def test_head_ends_it_quietly(self, cluster, count, form):
        """Also when there is nothing more to write."""
        topic = cluster.create_topic()
        write(cluster, topic, range(count))
        with running(cluster, topic, "--from-beginning", "--max", "60000", *form) as process:
            assert b"0" in process.stdout.readline()
            process.stdout.close()
            assert (process.wait(60), process.stderr.read()) == (0, b"")

    @linux_only("/dev/full")
    def test_a_full_disk_is_reported_and_nothing_is_committed(self, cluster, minutes):
        group = wire.fresh_name("group")
        with open("/dev/full", "wb") as full, running(cluster, minutes[0], "-e", "-g", group, stdout=full) as process:
            assert process.stderr.read() == b"odradek: cannot write the records: No space left on device\n"
            assert process.wait(60) == 1
        assert set(committed(cluster, group).values()) == {0}

    @pytest.mark.parametrize(
        ("arguments", "text"),
        [
            (["-f", "%x"], "--format has the unknown token '%x'"),
            (["-f", "100%"], "--format has the unknown token '%'"),
            (["-f", "%s{rot13}"], "--format has the unknown token '%s{rot13}'"),
            (["-f", "%h{%k=%v}"], "--format does not take rpk's %h{...}"),
            (["-f", "%s", "--json"], "--format cannot be combined with --json"),
            (["--last", "1", "--from-beginning"], "--from-beginning cannot be combined with --last"),
            (["-g", "g", "--since", "1h"], "--group cannot be combined with --since"),
            (["-g", ""], "--group cannot be empty"),
            (["--since", "soon"], "--since 'soon' is not a duration"),
            (["--since", "1h", "--until", "2h"], "--since is later than --until"),
            (["-r", "("], "TOPIC is not a regular expression"),
        ],
    )
    def test_mistakes(self, cluster, arguments, text):
        done = consume(cluster, "topic", *arguments)
        assert (done.code, done.out) == (2, "")
        assert done.err.startswith(f"odradek: {text}")


class TestGroups:
    def test_exactly_the_printed_records_are_committed(self, cluster, minutes):
        group = wire.fresh_name("group")
        first = printed(cluster, minutes[0], "-g", group, "--from-beginning", "-n", "25")
        assert sum(committed(cluster, group).values()) == 25
        assert numbers(first + printed(cluster, minutes[0], "-g", group, "-e")) == list(range(60))
        assert printed(cluster, minutes[0], "-g", group, "-e") == []

    @linux_only("the content of a pipe")
    @pytest.mark.parametrize("count", [20, 50_000])
    @pytest.mark.parametrize("reader", ["head -n 5", "sleep 2; head -n 5", "true"])
    def test_what_the_reader_of_the_pipe_has_not_got_is_delivered_again(self, cluster, count, reader):
        topic, group = cluster.create_topic(), wire.fresh_name("group")
        write(cluster, topic, range(count))
        with running(cluster, topic, "-g", group, "-e") as process:
            head = subprocess.Popen(["sh", "-c", reader], stdin=process.stdout, stdout=subprocess.PIPE)
            process.stdout.close()
            got = head.communicate(timeout=60)[0].split()
            assert (process.wait(60), process.stderr.read()) == (0, b"")
        assert {*numbers(got), *numbers(printed(cluster, topic, "-g", group, "-e"))} == set(range(count))

    @linux_only("the content of a pipe")
    def test_what_a_late_reader_has_got_is_committed(self, cluster):
        topic, group = cluster.create_topic(), wire.fresh_name("group")
        write(cluster, topic, range(20))
        with running(cluster, topic, "-g", group, "-e") as process:
            late = subprocess.run(["sh", "-c", "sleep 3; cat"], stdin=process.stdout, capture_output=True, check=True)
            assert (process.wait(60), process.stderr.read(), len(late.stdout.split())) == (0, b"", 20)
        assert committed(cluster, group) == {0: 20}

    def test_a_new_group_keeps_its_place_at_the_end(self, cluster):
        topic, group = cluster.create_topic(), wire.fresh_name("group")
        write(cluster, topic, ["before"])
        assert printed(cluster, topic, "-g", group, "--timeout-ms", "100") == []
        write(cluster, topic, ["after"])
        assert printed(cluster, topic, "-g", group, "-e") == ["after"]

    def test_an_offset_beyond_the_end_is_reset_with_a_warning(self, cluster):
        topic, group = cluster.create_topic(), wire.fresh_name("group")
        write(cluster, topic, ["one"])
        with cluster.client() as client:
            commit_offsets(client, group, {(topic, 0): (9, "")})
        done = consume(cluster, topic, "-g", group, "-e")
        assert done == (0, "one\n", f"odradek: warning: {topic}-0 no longer has offset 9; continuing at offset 0\n")

    @pytest.mark.parametrize(("ending", "code"), [(signal.SIGINT, 0), (signal.SIGTERM, 143)])
    def test_a_signal_commits_and_leaves(self, cluster, minutes, ending, code):
        group = wire.fresh_name("group")
        with running(cluster, minutes[0], "-g", group, "--from-beginning") as process:
            Output(process.stdout).wait_for(60)
            process.send_signal(ending)
            assert (process.wait(60), process.stderr.read()) == (code, b"")
        assert committed(cluster, group) == {0: 20, 1: 20, 2: 20, 3: 0}
        with cluster.client() as client:  # only an empty group takes a commit from outside
            assert not any(commit_offsets(client, group, {(minutes[0], 0): (0, "")}).values())

    @pytest.mark.parametrize(("strategy", "is_leader"), [("range", True), ("roundrobin", True), ("range", False)])
    def test_partitions_are_shared_with_librdkafka_and_taken_back(self, cluster, strategy, is_leader):
        topic, group = cluster.create_topic(partitions=4), wire.fresh_name("group")
        other = Consumer(
            {"bootstrap.servers": cluster.bootstrap, "group.id": group, "partition.assignment.strategy": strategy}
            | {"heartbeat.interval.ms": 200, "auto.offset.reset": "earliest"}
        )

        def has(count):
            assert other.poll(0.05) is None
            return len(other.assignment()) == count

        if not is_leader:
            other.subscribe([topic])
            eventually(lambda: has(4), "the first member")
        with running(cluster, topic, "-g", group, "--from-beginning") as process:
            if is_leader:
                eventually(lambda: len(committed(cluster, group)) == 4, "the first member")
                other.subscribe([topic])
            eventually(lambda: has(2), "half of the partitions")
            ours = sorted({0, 1, 2, 3} - {each.partition for each in other.assignment()})
            assert ours in {"range": ([0, 1], [2, 3]), "roundrobin": ([0, 2], [1, 3])}[strategy]
            for partition in range(4):
                write(cluster, topic, [partition], partition)
            output = Output(process.stdout)
            assert numbers(output.wait_for(2)) == ours
            other.close()
            assert numbers(output.wait_for(4)) == [0, 1, 2, 3]


def test_a_closed_pipe_is_not_taken_for_an_unreachable_broker(cluster, minutes):
    reader, writer = os.pipe()
    os.close(reader)
    with running_command("topics", "describe", minutes[0], "-b", cluster.bootstrap, stdout=writer) as process:
        os.close(writer)
        assert (process.wait(60), process.stderr.read()) == (1, b"")


def test_undecodable_records_are_skipped_or_printed_raw(cluster, tmp_path):
    (tmp_path / "1.avsc").write_text('"int"')
    topic, group = cluster.create_topic(), wire.fresh_name()
    records = [b"\0\0\0\0\1\2", b"plain", b"\0\0\0\0\x09\2", b"\0\0\0\0\1\4", b"last"]
    wire.produce(cluster.brokers[0], topic, wire.batch(records))
    decoding = (topic, "-e", "--schema-registry", str(tmp_path))
    failed = consume(cluster, *decoding)
    assert (failed.code, failed.out, "--on-decode-error skip" in failed.err) == (1, "1\n", True)
    skipped = consume(cluster, *decoding, "--on-decode-error", "skip", "-g", group)
    assert (skipped.code, skipped.out) == (0, "1\n2\n")
    assert re.findall(r"offset (\d) is skipped: cannot decode the value", skipped.err) == ["1", "2", "4"]
    assert committed(cluster, group) == {0: 5}
    assert consume(cluster, *decoding, "--on-decode-error", "skip", "--max", "2").out == "1\n2\n"
    raw = consume(cluster, *decoding, "--on-decode-error", "raw", "--max", "2")
    assert (raw.code, raw.out, raw.err.count("is printed raw")) == (0, "1\nplain\n", 1)
    shown = consume(cluster, *decoding, "--on-decode-error", "raw", "--max", "2", "--json").out.splitlines()
    assert [(each["value"], each.get("undecoded")) for each in map(json.loads, shown)] == [(1, None), ("plain", True)]


def test_a_failing_registry_skips_nothing(cluster):
    topic = cluster.create_topic()
    wire.produce(cluster.brokers[0], topic, wire.batch([b"\0\0\0\0\1\2"]))
    with mock_registry(basic_credentials("me", "secret")) as (_, url):
        done = consume(cluster, topic, "-e", "--schema-registry", url, "--on-decode-error", "skip")
    assert (done.code, "401" in done.err, "skipped" in done.err) == (1, True, False), done


def test_bench_consume_continues_in_a_recreated_topic(cluster):
    topic = cluster.create_topic()
    write(cluster, topic, range(5))
    with cluster.client() as client:
        load = ConsumeLoad(client, client.clock, topic, fetch_bytes=1000, from_latest=False, in_flight=1)

        def recreate(_):
            if load.records == 5 and not recreated:
                cluster.delete_topic(topic)
                recreated.append(cluster.create_topic(topic, partitions=2))
                write(cluster, topic, range(3), partition=1)

        recreated = []
        load.run(8, 60_000, 0, 120_000, recreate)
    assert (load.records, recreated) == (8, [topic])


@pytest.mark.parametrize("form", [(), ("--json",), ("--output", "yaml"), ("-f", "%s")])
def test_decoded_json_numbers_have_their_stored_digits(cluster, tmp_path, form):
    stored = ["12345678901234567.89", "0.1234567890123456789", "1234567890123456789", "12.50"]
    (tmp_path / "1.json").write_text('{"type": "object"}')
    topic = cluster.create_topic()
    write(cluster, topic, [f'\0\0\0\0\1{{"n": [{", ".join(stored)}]}}'])
    shown = " ".join(printed(cluster, topic, "-e", "--schema-registry", str(tmp_path), *form))
    assert [each for each in re.findall(r"[0-9.]+", shown) if each in stored] == stored


def test_kafkas_groups_tool_exits_with_1_if_a_reset_is_refused(cluster, minutes, capfd):
    group = wire.fresh_name("busy")
    line = f"--bootstrap-server {cluster.bootstrap} --reset-offsets --group {group} --topic {minutes[0]} --to-earliest"
    with running(cluster, minutes[0], "-g", group, "--from-beginning"):
        eventually(lambda: committed(cluster, group), "the member")
        assert run_tool("kafka-consumer-groups", [*line.split(), "--execute"]) == 1
    assert "stop its consumers" in capfd.readouterr().err

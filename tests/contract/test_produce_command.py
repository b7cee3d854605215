"""``odradek produce`` stores its input, or says exactly what it did not store."""

import json
import random
import re
import signal
import subprocess
import time

import pytest

from odradek.client.java_hash import partition_of_key
from odradek.network.protocol.messages.produce import ProduceResponse
from tests.support import commands, wire
from tests.support.lost_responses import lose_responses
from tests.support.polling import eventually
from tests.support.terminals import running_command, terminal


def produce(cluster, topic, *arguments, stdin=b""):
    return commands.run("produce", topic, "-b", cluster.bootstrap, *arguments, stdin=stdin)


def stored(cluster, topic, partitions=1):
    """The records of each partition."""
    found = [[] for _ in range(partitions)]
    for partition, records in enumerate(found):
        while more := wire.records_of(wire.fetch(cluster.brokers[0], topic, len(records), partition=partition)):
            records += more
    return found


def values(cluster, topic, partitions=1):
    return [record.value for records in stored(cluster, topic, partitions) for record in records]


def numbers(count):
    return [b"%d" % number for number in range(1, count + 1)]


def running(cluster, topic, *arguments, **streams):
    return running_command("produce", topic, "-b", cluster.bootstrap, *arguments, **streams)


@pytest.mark.parametrize("ending", [signal.SIGINT, signal.SIGTERM])
def test_typed_lines_are_stored_at_once_and_a_signal_reports_them(cluster, ending):
    topic = cluster.create_topic()
    with terminal() as (keyboard, device), running(cluster, topic, stdin=device) as process:
        keyboard.write(b"one\ntwo\n")
        eventually(lambda: values(cluster, topic) == [b"one", b"two"], "the typed lines")
        process.send_signal(ending)
        assert process.wait(60) == 128 + ending
        assert process.stderr.read().decode() == (
            f"odradek: received {ending.name}; 2 records were stored; stopped at line 3\n"
        )


def test_a_signal_sends_the_lines_that_linger(cluster):
    topic = cluster.create_topic()
    with running(cluster, topic, "--linger-ms", "600000", stdin=subprocess.PIPE) as process:
        # The write returns when all but a pipe's capacity has been read, so at least the short lines.
        process.stdin.write(b"one\ntwo\n" + bytes(4 << 20))
        process.stdin.flush()
        assert values(cluster, topic) == []
        process.send_signal(signal.SIGINT)
        assert process.wait(60) == 130
        assert b"2 records were stored; stopped at line 3" in process.stderr.read()
    assert values(cluster, topic) == [b"one", b"two"]


def test_everything_before_a_bad_line_is_stored(cluster):
    topic = cluster.create_topic(partitions=3)
    keyed = b"".join(b"%s:%s\n" % (number, number) for number in numbers(50_000))
    done = produce(cluster, topic, "--key-separator", ":", stdin=keyed + b" \t\nno separator\nlater:line\n")
    assert (done.code, done.err) == (
        1, "odradek: line 50002 has no key separator ':'; 50000 records were stored; stopped at line 50002\n"
    )  # fmt: skip
    assert sorted(values(cluster, topic, 3), key=int) == numbers(50_000)


def test_batches_are_split_to_fit_the_topic(cluster):
    topic = cluster.create_topic(configs={"max.message.bytes": "100000"})
    assert produce(cluster, topic, stdin=b"\n".join(numbers(20_000))).code == 0
    assert values(cluster, topic) == numbers(20_000)


@pytest.mark.parametrize("compression", ["none", "zstd"])
@pytest.mark.parametrize("limit", [20_000, 512 << 10])
def test_batches_fit_the_topic_without_acknowledgements_too(cluster, limit, compression):
    """The first records shrink well, so a later batch of as many is larger."""
    topic, chance = cluster.create_topic(configs={"max.message.bytes": str(limit)}), random.Random(1)
    lines = [bytes(900)] * 1200 + [chance.randbytes(450).hex().encode() for _ in range(1500)]
    assert produce(cluster, topic, "--acks", "0", "--compression", compression, stdin=b"\n".join(lines)).code == 0
    eventually(lambda: values(cluster, topic) == lines, "all records", timeout_s=20)


def test_batches_fit_a_topic_that_decompresses_them_without_acknowledgements_too(cluster):
    """As sent, the batch of the first record is larger than those that follow."""
    topic = cluster.create_topic(configs={"max.message.bytes": "600000", "compression.type": "uncompressed"})
    lines = [random.Random(1).randbytes(50_000).hex().encode(), *[bytes(900)] * 2500]
    assert produce(cluster, topic, "--acks", "0", "--compression", "zstd", stdin=b"\n".join(lines)).code == 0
    eventually(lambda: values(cluster, topic) == lines, "all records", timeout_s=20)


def test_a_record_that_is_too_large_ends_the_input_at_its_line(cluster):
    topic = cluster.create_topic(partitions=3, configs={"max.message.bytes": "2000"})
    lines = [b"%s:%s" % (number, number) for number in numbers(20)]
    lines[10] += bytes(3000)
    done = produce(cluster, topic, "--key-separator", ":", "--json", stdin=b"\n".join(lines))
    assert done.code == 1
    assert "MESSAGE_TOO_LARGE" in done.err
    assert done.json == [{"topic": topic, "records": 10, "uncertain": 0, "stopped_at": "line 11"}]
    assert sorted(values(cluster, topic, 3), key=int) == numbers(10)


def test_a_retry_after_a_lost_response_stores_nothing_twice(cluster, monkeypatch):
    topic = cluster.create_topic(configs={"max.message.bytes": "5000"})
    attempts = lose_responses(monkeypatch, ProduceResponse, lambda number: number % 2)
    assert produce(cluster, topic, stdin=b"\n".join(numbers(1000))).code == 0
    assert len(attempts) >= 6
    assert values(cluster, topic) == numbers(1000)


def test_a_batch_without_a_response_is_reported_as_uncertain(cluster, monkeypatch):
    topic = cluster.create_topic()
    lose_responses(monkeypatch, ProduceResponse, lambda number: True)
    done = produce(cluster, topic, "--request-timeout-ms", "3000", stdin=b"a\nb\n")
    assert done.code == 1
    assert done.err.endswith("; 0 records were stored and 2 more may have been; stopped at line 1\n")


def test_runs_without_keys_do_not_all_begin_at_one_partition(cluster):
    topic = cluster.create_topic(partitions=8)
    for _ in range(12):  # all in one partition once in 8**11 runs
        produce(cluster, topic, stdin=b"x\n")
    assert sum(map(bool, stored(cluster, topic, 8))) > 1


def test_json_output_of_consume_is_input_of_produce(cluster):
    source, copy, now = cluster.create_topic(), cluster.create_topic(), wire.now_ms()
    records = [
        {"key": None, "value": None, "headers": [], "timestamp": now + 5},
        {"key": "", "value": "é\n\x1b\x9b\u2028", "headers": [{"key": "h", "value": None}], "timestamp": now},
        {
            "key": {"base64": "/w=="}, "value": {"base64": "AP8K"}, "timestamp": now + 900_000,
            "headers": [{"key": "h", "value": {"base64": "/g=="}}, {"key": "h", "value": "again"}],
        },
    ]  # fmt: skip
    assert produce(cluster, source, "--input", "json", stdin="\n".join(map(json.dumps, records)).encode()).code == 0
    shown = commands.run("consume", source, "-b", cluster.bootstrap, "--from-beginning", "--max", "3", "--json").out
    assert [{name: json.loads(line)[name] for name in records[0]} for line in shown.splitlines()] == records
    assert produce(cluster, copy, "--input", "json", stdin=shown.encode()).code == 0
    assert stored(cluster, copy) == stored(cluster, source)
    assert stored(cluster, copy)[0][2][2:5] == (b"\xff", b"\0\xff\n", (("h", b"\xfe"), ("h", b"again")))


PLACED = [{"key": f"k{n}", "value": str(n), "partition": n % 3} for n in range(12)]


def produce_json(cluster, topic, records, *options):
    return produce(cluster, topic, "--input", "json", *options, stdin="\n".join(map(json.dumps, records)).encode())


def places(cluster, topic):
    lines = commands.run("consume", topic, "-b", cluster.bootstrap, "-e", "-f", "%s %p\\n").out.splitlines()
    return dict(map(int, line.split()) for line in lines)


def test_a_copy_keeps_each_record_in_its_partition(cluster):
    source, copy = cluster.create_topic(partitions=3), cluster.create_topic(partitions=3)
    assert produce_json(cluster, source, [*PLACED, {"value": "12", "partition": 2}]).code == 0
    shown = commands.run("consume", source, "-b", cluster.bootstrap, "-e", "--json").out
    assert produce(cluster, copy, "--input", "json", stdin=shown.encode()).code == 0
    assert places(cluster, copy) == {**{n: n % 3 for n in range(12)}, 12: 2}


def test_options_override_the_partition_of_a_line(cluster):
    fixed, by_key = cluster.create_topic(partitions=2), cluster.create_topic(partitions=2)
    assert produce_json(cluster, fixed, PLACED, "--partition", "1").code == 0
    assert places(cluster, fixed) == dict.fromkeys(range(12), 1)
    assert produce_json(cluster, by_key, PLACED, "--ignore-partition").code == 0
    assert places(cluster, by_key) == {n: partition_of_key(b"k%d" % n, 2) for n in range(12)}


@pytest.mark.parametrize("partition", [2, -1, "1", 1.5, True])
def test_a_partition_that_the_topic_lacks_stops_the_command(cluster, partition):
    topic = cluster.create_topic(partitions=2)
    done = produce_json(cluster, topic, [*PLACED[:2], {"value": "2", "partition": partition}, PLACED[3]])
    assert done.code == 1
    assert done.err.endswith("--ignore-partition; 2 records were stored; stopped at line 3\n")
    assert places(cluster, topic) == {0: 0, 1: 1}


def test_files_with_a_key_headers_and_a_timestamp(cluster, tmp_path):
    topic = cluster.create_topic(configs={"retention.ms": "-1"})
    first, second = tmp_path / "first file.txt", tmp_path / "second.txt"
    first.write_bytes(b"\xef\xbb\xbfone\r\ntwo")
    second.write_bytes(b"\xef\xbb\xbfthree\n")
    options = ("-k", "key", "-H", "a=1=2", "-H", "b=", "--timestamp", "2026-01-31T12:00:00")
    assert produce(cluster, topic, "-f", str(first), "-f", str(second), *options).code == 0
    assert [record[1:5] for record in stored(cluster, topic)[0]] == [
        (1_769_860_800_000, b"key", value, (("a", b"1=2"), ("b", b""))) for value in (b"one", b"two", b"three")
    ]
    first.write_bytes(b"a:1\nb:2\n")
    done = produce(cluster, topic, "-f", str(first), "-f", str(second), "--key-separator", ":")
    assert done.err.endswith(f"; 2 records were stored; stopped at line 1 of {second}\n")


def test_a_file_has_a_progress_bar_on_a_terminal(cluster, tmp_path):
    topic, path = cluster.create_topic(), tmp_path / "[bold]lines.txt"
    path.write_bytes(b"\n".join(numbers(1000)))
    with terminal() as (screen, device), running(cluster, topic, "-f", str(path), stderr=device) as process:
        shown = b""
        while b"Produced 1000 records" not in shown:
            shown += screen.read(65536)
        assert process.wait(60) == 0
    assert b"[bold]lines.txt" in shown
    assert b"3.9/3.9 kB" in shown


@pytest.mark.parametrize(
    "line",
    [
        "{", "[]", '{"key": "k"}', '{"value": [NaN]}', '{"value": "\\ud800"}', '{"value": {"base64": "!"}}',
        '{"value": "", "vaule": ""}', '{"value": "", "timestamp": 1.5}', '{"value": "", "headers": {"a": "b"}}',
        '{"value": "", "headers": [{"key": "\\ud800"}]}', pytest.param("[" * 100_000, id="nested"),
    ],
)  # fmt: skip
def test_a_bad_json_line_is_named(cluster, line):
    done = produce(cluster, cluster.create_topic(), "--input", "json", stdin=f'{{"value": "v"}}\n{line}\n'.encode())
    assert done.code == 1
    assert done.err.startswith("odradek: line 2 ")
    assert done.err.endswith("; 1 record was stored; stopped at line 2\n")


@pytest.mark.parametrize(
    "arguments",
    [
        ("--key-separator", ""), ("--key", "k", "--key-separator", ":"), ("--header", "a"), ("--header", "=b"),
        ("--timestamp", "yesterday"), ("--timestamp", "1969-01-01"), ("--timestamp", "9" * 30), ("--file", "no/such"),
        ("--input", "json", "--null-marker", "NULL"),
    ],
)  # fmt: skip
def test_a_bad_option_is_refused_in_one_line(cluster, arguments):
    done = produce(cluster, "never-created", *arguments, stdin=b"x\n")
    assert (done.code, done.err.count("\n")) == (2, 1)
    assert arguments[0] in done.err


@pytest.mark.parametrize("is_json", [False, True], ids=["flag", "json"])
@pytest.mark.parametrize(
    ("stamp", "configs", "expected"),
    [
        (lambda now: now // 1000, {}, ["looks like seconds"]),
        (lambda now: now // 1000, {"retention.ms": "604800000"}, ["looks like seconds", "past the retention"]),
        (lambda now: now // 1000, {"retention.ms": "-1"}, ["looks like seconds"]),
        (lambda now: now * 1000, {}, ["looks like microseconds"]),
        (lambda now: now * 1000_000, {}, ["looks like nanoseconds"]),
        (lambda now: now - 7_200_000, {"retention.ms": "3600000"}, ["past the retention"]),
        (lambda now: now - 7_200_000, {}, []),
        (lambda now: now - 7_200_000, {"retention.ms": "3600000", "cleanup.policy": "compact"}, []),
        (lambda now: now - 7_200_000, {"retention.ms": "3600000", "message.timestamp.type": "LogAppendTime"}, []),
    ],
)
def test_one_warning_about_doubtful_timestamps(cluster, stamp, configs, expected, is_json):
    topic = cluster.create_topic(configs={"message.timestamp.after.max.ms": str(2**63 - 1), **configs})
    timestamp = stamp(int(time.time() * 1000))
    line = json.dumps({"value": "v", "timestamp": timestamp}) if is_json else "v"
    options = ("--input", "json") if is_json else ("--timestamp", str(timestamp))
    done = produce(cluster, topic, *options, "-k", "k", "--json", stdin=f"{line}\n".encode() * 3)
    assert (done.code, done.json[0]["records"], done.err.count("\n")) == (0, 3, bool(expected)), done
    if cluster.brokers[0].kind == "kafka" and not configs and expected == ["looks like seconds"]:
        expected = [*expected, "past the retention"]  # its default retention counts only from the timestamps
    assert re.findall(r"looks like \w+|past the retention", done.err) == expected
    assert not expected or ("line 1: the timestamp" if is_json else "--timestamp") in done.err


def test_cr_line_ends_get_a_warning(cluster):
    topic = cluster.create_topic()
    done = produce(cluster, topic, stdin=b"a\rb\rc\r")
    assert (done.code, done.err.count("warning: line 1 contains CR characters")) == (0, 1)
    assert values(cluster, topic) == [b"a\rb\rc"]


def test_json_values_are_stored_as_they_are_written(cluster):
    topic = cluster.create_topic()
    texts = [
        '{"id": 1234567890123456789012, "value": {"é\\n": [1.10, 1e400, -0, "}"]}}', "0.10000000000000000001", "[]",
        "false", "{}", '{"base64": "AA==", "more": 1}',
    ]  # fmt: skip
    lines = "".join(f' {{ "value" :\t{text} , "headers": [], "key":{text}}}\r\n' for text in texts)
    assert produce(cluster, topic, "--input", "json", stdin=lines.encode()).code == 0
    assert [(each.key, each.value) for each in stored(cluster, topic)[0]] == [(each.encode(),) * 2 for each in texts]

"""Which records ``odradek consume`` selects by time and by filter, and which of them its group commits."""

import json
import os
import select
import socket
import subprocess
import sys
import time

import pytest

from odradek.log.records.record import BatchBuilder
from tests.contract.test_consume_command import committed, consume, numbers, printed, running, write
from tests.support import wire
from tests.support.cluster import python_environment
from tests.support.platforms import linux_only

HOUR_MS = 3_600_000


def with_hours(cluster, *batches):
    """A topic whose values are their offsets. Each batch is a list of its records' ages in hours."""
    topic, now, offset = cluster.create_topic(), wire.now_ms(), 0
    for ages in batches:
        write(cluster, topic, range(offset, offset + len(ages)), timestamps=[now - age * HOUR_MS for age in ages])
        offset += len(ages)
    return topic


@pytest.mark.parametrize(("runs", "found"), [([15, 15], ["0", "1", "2"]), ([18], ["0"])])
def test_a_time_range_reads_on_through_16_mib_of_later_records(cluster, runs, found):
    topic, now = cluster.create_topic(), wire.now_ms()
    write(cluster, topic, [0], timestamps=[now - 5 * HOUR_MS])
    for number, megabytes in enumerate(runs, 1):
        for _ in range(megabytes):
            write(cluster, topic, ["x" * 10_000] * 100)
        write(cluster, topic, [number], timestamps=[now - 5 * HOUR_MS])
    assert printed(cluster, topic, "--until", "4h") == found
    assert printed(cluster, topic, "--until", "4h", "--last", "1") == found[-1:]


class TestTimeRanges:
    def test_a_clock_that_is_ahead_does_not_end_the_range(self, cluster):
        topic = with_hours(cluster, [5] * 10, [0], [5] * 89, [1] * 5)
        assert numbers(printed(cluster, topic, "--since", "6h", "--until", "4h")) == [*range(10), *range(11, 100)]
        assert numbers(printed(cluster, topic, "--until", "4h", "--last", "91")) == [8, 9, *range(11, 100)]

    def test_only_records_of_the_range_are_printed(self, cluster):
        topic = with_hours(cluster, [9, 0, 9, 5], [9, 5, 1, 9])
        assert printed(cluster, topic, "--since", "6h", "--until", "4h") == ["3", "5"]
        assert printed(cluster, topic, "--since", "6h", "--max", "4") == ["1", "3", "5", "6"]

    def test_a_group_stays_at_the_first_later_record(self, cluster):
        topic, group = with_hours(cluster, [0], [5, 5, 0, 5], [1]), wire.fresh_name("group")
        assert printed(cluster, topic, "-g", group, "-e", "-n", "1") == ["0"]
        done = consume(cluster, topic, "-g", group, "--until", "4h")
        assert (done.code, done.out.split(), committed(cluster, group)) == (0, ["1", "2", "4"], {0: 3})
        assert f"group {group} stays at offset 3 of {topic}-0" in done.err

    def test_a_group_goes_on_without_repeats_if_the_timestamps_are_in_order(self, cluster):
        topic, group = with_hours(cluster, [5, 5, 1], [1]), wire.fresh_name("group")
        assert printed(cluster, topic, "-g", group, "--until", "4h") == ["0", "1"]
        assert printed(cluster, topic, "-g", group, "-e") == ["2", "3"]


@pytest.fixture(scope="module")
def orders(cluster):
    topic, builder = cluster.create_topic(), BatchBuilder()
    for key, value, headers in [
        (b"ann", {"status": "paid", "total": 5}, [("error", b"timeout")]),
        (b"bob", {"status": "failed", "total": 20, "city": "Köln"}, [("error", b"timeout")]),
        (b"ann", {"status": "failed", "total": 7}, [("trace", b"timeout")]),
    ]:
        builder.append(wire.now_ms(), key, json.dumps(value).encode(), headers)
    builder.append(wire.now_ms(), None, None)
    assert wire.produce(cluster.brokers[0], topic, builder.build()).error_code == 0
    return topic


class TestFilters:
    @pytest.mark.parametrize(
        ("options", "offsets"),
        [
            (["--filter", "status = failed"], [1, 2]),
            (["--filter", "status = failed", "--filter", "total < 10"], [2]),
            (["--filter", "status != paid", "--max", "1"], [1]),
            (["--filter-key", "an"], [0, 2]),
            (["--filter-value", "Köln"], [1]),
            (["--filter-header", "error=time", "--filter-key", "ann"], [0]),
        ],
    )
    def test_a_record_must_match_all(self, cluster, orders, options, offsets):
        assert numbers(printed(cluster, orders, "-e", "-f", "%o\\n", *options)) == offsets

    @pytest.mark.parametrize(
        ("options", "text"),
        [
            (["--filter", "a = 1", "-g", "g"], "a filter cannot be combined with --group"),
            (["--filter-key", "a", "-g", "g"], "a filter cannot be combined with --group"),
            (["--filter", "a = 1 and b = 2"], "takes only one condition"),
            (["--filter-value", ""], "--filter-value cannot be empty"),
            (["--filter", "total = 1,000", "--on-decode-error", "skip"], "cannot compare numbers with 1,000"),
        ],
    )
    def test_mistakes(self, cluster, orders, options, text):
        done = consume(cluster, orders, "-e", *options)
        assert (done.code, done.out, text in done.err) == (2, "", True), done

    def test_a_record_that_cannot_be_judged(self, cluster):
        topic = cluster.create_topic()
        write(cluster, topic, ['{"n": 1}', '{"n": ', '{"n": 2}', '{"m": 3}'])
        options = (topic, "-e", "-f", "%o ", "--filter", "n")
        done = consume(cluster, *options)
        assert (done.code, done.out, "offset 1: the value is not JSON" in done.err) == (1, "0 ", True), done
        for choice, offsets in (("skip", "0 2 "), ("raw", "0 1 2 ")):
            done = consume(cluster, *options, "--on-decode-error", choice)
            assert (done.code, done.out, done.err.count("offset 1 is ")) == (0, offsets, 1), done

    def test_values_are_judged_by_their_schema(self, cluster, tmp_path):
        (tmp_path / "1.avsc").write_text('{"type": "record", "name": "R", "fields": [{"name": "n", "type": "int"}]}')
        topic = cluster.create_topic()
        write(cluster, topic, ["\0\0\0\0\1\2", "\0\0\0\0\1\x54"])
        for options in (["--filter", "n > 1"], ["--filter-value", "42"]):
            assert printed(cluster, topic, "-e", "--schema-registry", str(tmp_path), *options) == ['{"n": 42}']
        done = consume(cluster, topic, "-e", "--filter", "n > 1")
        assert (done.code, "--schema-registry" in done.err) == (1, True), done


LIKE_XNU = """
import fcntl, select, sys, termios
poll, ioctl = select.poll, fcntl.ioctl

class Poll:
    def __init__(self):
        self.real = poll()

    def register(self, fd, events):
        if fd != 1 or events & (select.POLLHUP | select.POLLIN | select.POLLOUT):
            self.real.register(fd, events)

    def __getattr__(self, name):
        return getattr(self.real, name)

import selectors
select.poll = Poll
fcntl.ioctl = lambda fd, request, *rest: bytes(4) if request == termios.FIONREAD else ioctl(fd, request, *rest)
from odradek.cli.main import main
main()
"""


@pytest.fixture
def queue(cluster):
    topic, group = cluster.create_topic(), wire.fresh_name("group")
    write(cluster, topic, range(1000))
    return topic, "-g", group, "--from-beginning"


@linux_only("the content of a pipe")
def test_a_reader_that_leaves_is_noticed_with_the_calls_of_macos(cluster, queue):
    command = [sys.executable, "-c", LIKE_XNU, "consume", "-b", cluster.bootstrap, *queue, "-e"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, env={**os.environ, **python_environment()}) as process:
        assert process.stdout.readline() == b"0\n"
        process.stdout.close()
        assert process.wait(60) == 0
    assert committed(cluster, queue[2]) == {0: 0}


SLOW_TARGET = """
import time
from odradek.cli.main import main
from odradek.cli.records.sender import Sender
send = Sender._send
Sender._send = lambda *arguments: (time.sleep(0.6), send(*arguments))
main()
"""


@linux_only("the content of a pipe")
class TestReaders:
    @staticmethod
    def head(process, reader="head -n 1"):
        head = subprocess.Popen(["sh", "-c", reader], stdin=process.stdout, stdout=subprocess.PIPE)
        process.stdout.close()
        got = head.communicate(timeout=60)[0].split()
        assert process.wait(60) == 0
        return got

    def test_max_takes_what_a_reader_has_read_before_its_exit(self, cluster, queue):
        for reader, expected in [("head -n 1", [b"0"]), ("true", []), ("head -n 1", [b"1"])]:
            with running(cluster, *queue, "--max", "1") as process:
                if reader == "true":
                    select.select([process.stdout], [], [], 60)
                assert self.head(process, reader) == expected

    @pytest.mark.parametrize(
        ("options", "size", "offset"),
        [(["-e"], 10, 0), (["-n", "1000"], 10, 0), (["-n", "5"], 10, 5), (["-e"], -1, 1000)],
    )
    def test_a_socket_is_followed_like_a_pipe(self, cluster, queue, options, size, offset):
        ours, theirs = socket.socketpair()
        with ours, running(cluster, *queue, *options, stdout=theirs) as process:
            theirs.close()
            select.select([ours], [], [], 60)
            time.sleep(0.5)  # longer than the grace for a reader that has emptied the socket
            with ours.makefile("rb", buffering=0) as stream:
                assert stream.read(size).startswith(b"0\n1\n")
            ours.close()
            assert (process.wait(60), process.stderr.read()) == (0, b"")
        assert committed(cluster, queue[2]) == {0: offset}

    @pytest.mark.parametrize("end", [["-e"], ["--max", "50"]])
    def test_a_group_passes_only_what_produce_has_stored(self, cluster, end):
        source, group, records = cluster.create_topic(), wire.fresh_name("group"), [*range(5), "x" * 3000, *range(44)]
        small, large = cluster.create_topic(configs={"max.message.bytes": "2000"}), cluster.create_topic()
        write(cluster, source, records)

        def replay(target, *program):
            command = [sys.executable, *program, "produce", "-b", cluster.bootstrap, target, "--input", "json"]
            with running(cluster, source, "-g", group, "--from-beginning", "--json", *end) as process:
                environment = {**os.environ, **python_environment()}
                with subprocess.Popen(command, stdin=process.stdout, env=environment) as producer:
                    process.stdout.close()
                assert process.wait(60) == 0
            return producer.returncode, committed(cluster, group)

        assert replay(small, "-c", SLOW_TARGET) == (1, {0: 0})
        assert replay(large, "-m", "odradek") == (0, {0: 50})
        assert printed(cluster, large, "-e") == list(map(str, records))

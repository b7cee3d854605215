"""How long a member of a group waits for the reader of its pipe, and what it commits."""

import os
from unittest import mock

import pytest

from odradek.cli.records.consuming.ranges import Range
from odradek.cli.records.consuming.receipts import Pipe, Receipts
from odradek.cli.records.consuming.session import Session
from odradek.client.offsets import EARLIEST
from odradek.log.topic_partition import TopicPartition
from odradek.timer.clock import ManualClock
from tests.support.platforms import linux_only

pytestmark = linux_only("the content of a pipe")

PARTITION, LINE, COUNT = TopicPartition("orders", 0), b"line\n", 10


class Pipeline(ManualClock):
    """Ten records lie in the pipe. While the session waits, the reader takes a line at each of the given seconds."""

    def __init__(self, source, out, seconds, must_rejoin):
        super().__init__()
        self.source, self.seconds, self.start_ms = source, list(seconds), self.monotonic_ms()
        self.committed = []
        self.member = mock.Mock(must_rejoin=must_rejoin, commit=self.commit, join=lambda topics: [])
        self.member.committed.return_value = {}
        pipe = Pipe(out)
        receipts, subscription = Receipts(pipe, self), mock.MagicMock(**{"leaders.return_value": None})
        self.receipts = receipts
        client = mock.MagicMock(request_timeout_ms=1000, failover_timeout_ms=1000)
        self.session = Session(client, self, subscription, Range(EARLIEST), receipts, print, self.member)
        self.session._delivered[PARTITION] = self.session._committed[PARTITION] = 0
        for first in (0, COUNT // 2):
            pipe.written += out.write(LINE * (COUNT // 2))
            receipts.add(PARTITION, first, first + COUNT // 2)

    @property
    def waited_s(self):
        return (self.monotonic_ms() - self.start_ms) // 1000

    def commit(self, offsets):
        self.committed.append(offsets[PARTITION])
        return True

    def wait(self, condition, timeout_ms):
        self.advance(250)
        assert self.waited_s < 1000
        if self.seconds and self.seconds[0] <= self.waited_s:
            del self.seconds[0]
            self.source.read(len(LINE))


@pytest.fixture
def ends():
    source, out = os.pipe()
    with open(source, "rb", buffering=0) as reading, open(out, "wb", buffering=0) as writing:
        yield reading, writing


@pytest.mark.parametrize(
    ("seconds", "must_rejoin", "committed", "waited_s"),
    [
        pytest.param(range(0, 900, 90), False, [5, 10], 810, id="a slow reader"),
        pytest.param([], False, [], 30, id="a parent that waits for the exit"),
        pytest.param(range(7), True, [5], 61, id="a pager during a rebalance"),
    ],
)
def test_the_end_of_the_command(ends, seconds, must_rejoin, committed, waited_s):
    pipeline = Pipeline(*ends, seconds, must_rejoin)
    pipeline.session.drain(pipeline.receipts)
    pipeline.session.close()
    assert (pipeline.committed, pipeline.waited_s) == (committed, waited_s)


@pytest.mark.parametrize(
    ("seconds", "committed", "waited_s"),
    [
        pytest.param(range(0, 100, 10), [10], 90, id="a slow reader"),
        pytest.param(range(0, 290, 29), [5], 240, id="one that is too slow for the group"),
        pytest.param([], [], 30, id="a pager"),
    ],
)
def test_a_rebalance(ends, seconds, committed, waited_s):
    pipeline = Pipeline(*ends, seconds, must_rejoin=True)
    pipeline.session._maintain()
    assert (pipeline.committed, pipeline.waited_s) == (committed, waited_s)

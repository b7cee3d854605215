"""Odradek against Kafka's recorded responses. `python -m tests.differential --record` rewrites them."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from odradek.network.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from tests.differential import recordings
from tests.differential.comparing import WORKERS, compare, report
from tests.differential.running import run
from tests.differential.sequences import generate
from tests.differential.session import Session
from tests.differential.steps import cluster


@pytest.fixture(scope="module")
def transcripts(ours):
    with ThreadPoolExecutor(WORKERS) as pool:
        return {seed: pool.submit(run, ours, recordings.load(seed)[0]) for seed in recordings.SEEDS}


@pytest.mark.parametrize("seed", recordings.SEEDS)
def test_odradek_does_what_kafka_did(transcripts, seed):
    sequence, kafka = recordings.load(seed)
    assert sequence == generate(seed), "the generator has changed: record again"
    difference = compare(sequence, transcripts[seed].result()[0], kafka).difference
    assert difference is None, report(sequence, difference)


def test_a_regex_follows_an_acl_at_the_next_heartbeat(ours, request):
    """The sequences leave this out, because Kafka takes at least ten seconds."""
    session = Session(ours)
    request.addfinalizer(session.close)
    cluster.create_topics(session, x=1)
    fields = {"rebalance_timeout_ms": 60_000, "subscribed_topic_regex": f"{session.prefix}.*", "topic_partitions": []}
    join = ConsumerGroupHeartbeatRequest(group_id=session.group, member_id="m", **fields)
    cluster.deny(session, "x", "ALL")
    assert session.call(join, 1).assignment.topic_partitions == []
    cluster.allow_all(session)
    assert [each.topic_id for each in session.call(join, 1).assignment.topic_partitions] == [session.topic_id("x")]

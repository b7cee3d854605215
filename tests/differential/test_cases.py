"""Short sequences for differences that were found in request handlers. The values are Kafka 4.4.0's."""

import contextlib

import pytest

from odradek.broker.security.authorization import Operation
from odradek.network.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from tests.differential.session import Session
from tests.differential.steps import classic, cluster, offsets, share, transactions


@pytest.fixture
def session(ours):
    with contextlib.closing(Session(ours)) as made:
        cluster.create_topics(made, x=1)
        classic.describe(made)
        yield made


def test_a_groups_authorized_operations_include_its_configs(session):
    offsets.describe_group(session, 5)
    names = {each.name for each in Operation if session.seen[-1]["groups"][0]["authorized_operations"] >> each & 1}
    assert names == {"READ", "DELETE", "DESCRIBE", "DESCRIBE_CONFIGS", "ALTER_CONFIGS"}


def test_a_rebalancing_group_shows_its_last_assignment(session):
    classic.classic_join(session, "a", "x")
    classic.describe(session)
    classic.classic_sync(session, "a")
    (before,) = classic.describe(session).members
    classic.classic_rejoin(session, "a")
    group = classic.describe(session)
    assert (group.group_state, group.members[0].member_assignment) == ("CompletingRebalance", before.member_assignment)
    assert before.member_assignment


def test_an_unauthorized_join_returns_no_member_id(session):
    cluster.deny(session, "g", "READ")
    classic.classic_rejoin(session, "a")
    assert session.seen[-1] == {"a": {"error_code": "GROUP_AUTHORIZATION_FAILED", "protocol_name": None}}


def test_an_unauthorized_producer_gets_no_epoch(session):
    cluster.deny(session, "t", "WRITE")
    transactions.init_producer(session, "p", 2)
    assert (session.seen[-1]["producer_id"], session.seen[-1]["producer_epoch"]) == (-1, -1)


def test_a_gap_in_the_sequence_is_refused_with_the_log_start_offset(session):
    transactions.init_producer(session, "p", 2)
    transactions.produce(session, "p", partition="x0", skips=1)
    (partition,) = session.seen[-1]["responses"][0]["partition_responses"]
    assert (partition["error_code"], partition["log_start_offset"]) == ("OUT_OF_ORDER_SEQUENCE_NUMBER", 0)


def test_a_fenced_producer_is_reported_before_an_unknown_member(session):
    transactions.init_producer(session, "old", 1)
    transactions.send_offsets(session, "old", slot=None, partitions="x0", offset=1)
    transactions.init_producer(session, "new", 1)
    transactions.send_offsets(session, "old", slot="a", partitions="x0", offset=2)
    assert session.seen[-1]["topics"][0]["partitions"][0]["error_code"] == "INVALID_PRODUCER_EPOCH"


def test_a_reset_of_unknown_partitions_still_needs_a_share_group(session):
    offsets.commit(session, None, "x0", 1)
    share.alter_share_offsets(session, "z0")
    assert session.seen[-1] == {"error_code": "GROUP_ID_NOT_FOUND"}


def test_a_regex_follows_an_acl_at_the_next_heartbeat(session):
    """The generated sequences leave this out, because Kafka takes at least ten seconds."""
    fields = {"rebalance_timeout_ms": 60_000, "subscribed_topic_regex": f"{session.prefix}.*", "topic_partitions": []}
    join = ConsumerGroupHeartbeatRequest(group_id=session.group, member_id="m", **fields)
    cluster.deny(session, "x", "ALL")
    assert session.call(join, 1).assignment.topic_partitions == []
    cluster.allow_all(session)
    assert [each.topic_id for each in session.call(join, 1).assignment.topic_partitions] == [session.topic_id("x")]

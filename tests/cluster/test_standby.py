"""A following `odradek migrate` keeps a standby through outages and changes, and leaves what has been opened."""

import contextlib
import shutil
import sys
from unittest import mock

import pytest

from tests.support import moves, wire
from tests.support.moves import SECURED, Move, acls_of, administer, commit, committed, origin_of
from tests.support.polling import TIMEOUT_S, eventually
from tests.support.transactions import transactional_producer

HASTY = """
from odradek.copying.migration import standby
from odradek.cli.main import main
standby.ROUND_MS, standby.POSITIONS_MS, standby.DEFINITIONS_MS, standby._PATIENCE_MS = 50, 200, 600, 200
main()
"""


@pytest.fixture
def move(make_cluster):
    settings = SECURED | {"zookeeper.session.timeout.ms": "4000"}
    return Move(*(make_cluster(["odradek"], settings=settings) for _ in range(2)))


@pytest.fixture
def follow(tmp_path):
    """Starts a follower with short pauses and timeouts. Its `said` returns all that it has printed."""
    with contextlib.ExitStack() as stack:

        def start(move, *options):
            output = tmp_path / wire.fresh_name("output")
            words = "migrate", "--from", move.old.bootstrap, "-b", move.new.bootstrap, "--request-timeout-ms", "2000"
            process = stack.enter_context(moves.following([*words, *options], output, [sys.executable, "-c", HASTY]))
            eventually(lambda: "Following the source" in output.read_text(), output.read_text)
            return mock.Mock(process=process, said=output.read_text)

        yield start


def until_said(follower, text):
    eventually(lambda: text in follower.said(), follower.said)


@pytest.mark.parametrize("side", ["old", "new"])
def test_an_outage_is_waited_out(move, follow, side):
    topic = move.topic()
    follower = follow(move)
    eventually(lambda: move.end(topic) == 10, follower.said)
    (broker,) = getattr(move, side).brokers
    broker.stop()
    if side == "new":
        move.write(topic, 1)
    until_said(follower, "the configs, ACLs, quotas and schemas are falling behind")
    until_said(follower, "the records are falling behind")
    broker.start()
    getattr(move, side).wait_ready()
    getattr(move, side).wait_topic(topic, 1)
    move.write(topic, 5 - (side == "new"))
    commit(move.old, "billing", topic, 12)
    later = move.topic(3)
    eventually(lambda: (move.end(topic), move.end(later)) == (15, 3), follower.said)
    eventually(lambda: committed(move.new, "billing", topic)[0] == 12, follower.said)
    move.ok("--finish")
    assert follower.process.wait(TIMEOUT_S) == 0, follower.said()


def test_a_failed_topic_is_taken_up_again_and_a_deleted_one_stays(move, follow):
    denied, recreated, deleted = (move.topic() for _ in range(3))
    follower = follow(move)
    eventually(lambda: [move.end(each) for each in (denied, recreated, deleted)] == [10] * 3, follower.said)
    move.old.delete_topic(deleted)
    until_said(follower, f"the source no longer has topic {deleted}")
    move.old.delete_topic(recreated)
    move.topic(2, recreated)
    acl = f"--principal User:other --topic {denied} --operation read"
    administer(move.old, f"acls add {acl}")
    for name in (denied, recreated):
        until_said(follower, f"topic {name} is not moved")
    administer(move.old, f"acls remove {acl} --force")
    administer(move.new, f"topics delete {recreated}")
    move.write(denied, 1)
    eventually(lambda: [move.end(each) for each in (denied, recreated, deleted)] == [11, 2, 10], follower.said)


def test_revocations_and_quotas_are_followed_and_other_differences_named(move, follow):
    move.topic(name="shop.orders")
    grant, deny = (f"--principal User:ann --group billing --operation {it}" for it in ("read", "delete --deny"))
    for line in (
        f"acls add {grant}",
        f"acls add {deny}",
        "configs set --user ann producer_byte_rate=1000 consumer_byte_rate=5",
    ):
        administer(move.old, line)
    administer(move.new, "acls add --principal User:bob --group audit --operation read")
    administer(move.new, "configs set --user bob producer_byte_rate=7")
    follower = follow(move)
    assert len(acls_of(move.new, "User:ann")) == 2
    for line in (
        f"acls remove {grant} --force",
        "acls remove --principal User:ann --group billing --operation delete --force",
    ):
        administer(move.old, line)
    administer(move.old, "configs set --user ann producer_byte_rate=2000")
    administer(move.old, "configs delete --user ann consumer_byte_rate")
    quotas = lambda: administer(move.new, "configs describe --user ann")  # noqa: E731
    eventually(lambda: "2000" in quotas() and "consumer_byte_rate" not in quotas(), follower.said)
    eventually(lambda: acls_of(move.new, "User:ann") == [("deny", "delete", "billing", "literal")], follower.said)
    until_said(follower, "group billing: deny User:ann delete")
    assert ("allow User:bob read" in follower.said(), "user bob keeps producer_byte_rate" in follower.said()) == (
        True,
        True,
    )
    assert len(acls_of(move.new, "User:bob")) == 1


def test_no_grant_is_removed_while_the_acls_cannot_be_read(move, follow):
    move.topic()
    administer(move.old, "acls add --principal User:ann --group billing --operation read")
    follower = follow(move)
    administer(move.old, "acls add --principal User:other --cluster --operation describe")
    until_said(follower, "a switch would lack the ACLs")
    assert len(acls_of(move.new, "User:ann")) == 1


def test_a_position_waits_for_its_results(move, follow):
    orders, invoices = move.topic(), move.topic(0)
    slow = transactional_producer(move.old.bootstrap, "slow")
    slow.begin_transaction()
    slow.produce(invoices, b"slow", b"k")
    slow.flush(TIMEOUT_S)
    move.write(invoices, 10)
    commit(move.old, "billing", orders, 10)
    follower = follow(move)
    until_said(follower, "committed offsets are not copied yet, since the open transaction slow")
    assert (move.end(orders), committed(move.new, "billing", orders)[0]) == (10, -1)
    slow.commit_transaction(TIMEOUT_S)
    eventually(lambda: committed(move.new, "billing", orders)[0] == 10, follower.said)
    assert move.end(invoices) == 11


def test_a_follower_that_is_restarted_after_a_failover_names_the_topic_and_leaves_it(move, follow):
    topic = move.topic()
    administer(move.old, "acls add --principal User:ann --group audit --operation read")
    commit(move.old, "billing", topic, 8)
    move.ok("--once")
    move.write(topic, 3)
    administer(move.new, "migrate --finish --without-source")
    administer(move.new, "acls remove --principal User:ann --group audit --force")
    commit(move.new, "billing", topic, 9)
    for way in (move, move.back):
        until_said(follow(way), f"topic {topic} is not moved: it is open to producers on the target")
    assert (origin_of(move.old, topic), move.is_open(topic), acls_of(move.new, "User:ann")) == (None, True, [])
    assert [committed(each, "billing", topic)[0] for each in (move.old, move.new)] == [8, 9]


@pytest.mark.parametrize("ending", [("--close-source",), ("--without-source",)])
def test_a_restarted_follower_revives_no_topic_on_the_cluster_that_serves(move, follow, ending):
    kept, erased = move.topic(), move.topic()
    move.ok("--once")
    move.ok("--finish", *ending)
    move.new.delete_topic(erased)
    follower = follow(move)
    until_said(follower, f"topic {erased} is not moved: the target has taken over")
    assert [each in administer(move.new, "topics list") for each in (kept, erased)] == [True, False]


def test_the_way_back_leaves_out_the_copy_of_a_deleted_topic(move):
    kept, doomed = move.topic(), move.topic()
    commit(move.old, "billing", doomed, 5)
    move.ok("--once")
    move.old.delete_topic(doomed)
    move.ok("--finish", "--close-source")
    move.back.write(kept, 1)
    assert f"topic {doomed} is left out" in move.back.ok("--once").err
    move.back.ok("--finish", "--close-source")
    assert (doomed in administer(move.old, "topics list"), move.back.end(kept)) == (False, 11)


def test_a_group_that_is_deleted_at_the_source_keeps_no_position_unasked(move, follow):
    topic = move.topic()
    for group in ("unseen", "seen"):
        commit(move.old, group, topic, 9)
        if group == "unseen":
            move.ok("--once")
            administer(move.old, "groups delete unseen")
    follower = follow(move)
    eventually(lambda: committed(move.new, "seen", topic)[0] == 9, follower.said)
    administer(move.old, "groups delete seen")
    eventually(lambda: committed(move.new, "seen", topic)[0] == -1, follower.said)
    until_said(follower, "only the target has committed offsets of group unseen")
    move.refused("pass --allow-risky", "--finish")
    administer(move.new, "groups delete unseen")
    move.ok("--finish")


def test_an_empty_replacement_of_the_source_revokes_nothing(move, follow):
    move.topic()
    administer(move.old, "acls add --principal User:ann --group billing --operation read")
    follower = follow(move)
    (broker,) = move.old.brokers
    broker.stop()
    for directory in broker.log_dirs:
        shutil.rmtree(directory)
    broker.settings["zookeeper.connect"] += "-replaced"
    broker.start()
    until_said(follower, "the source is now the cluster")
    assert len(acls_of(move.new, "User:ann")) == 1

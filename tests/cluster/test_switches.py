"""A planned switch between two clusters, the way back, and the way back after a failover."""

import contextlib
import threading
from unittest import mock

import pytest
from confluent_kafka import KafkaException

from odradek.copying.migration import finishing
from odradek.copying.settings import settings_of
from odradek.copying.transfer import Transfer
from odradek.network.protocol.errors import ErrorCode
from tests.support import wire
from tests.support.backups import backup, content
from tests.support.commands import run
from tests.support.copy_models import Killed
from tests.support.guarded import bearer, running_guarded
from tests.support.moves import Move, acls_of, administer, commit, committed, member, origin_of, two_clusters
from tests.support.polling import TIMEOUT_S, eventually
from tests.support.transactions import transactional_producer

SWITCH = "--finish", "--close-source"
PLAIN = {"cleanup.policy": "delete"}


@pytest.fixture(scope="module")
def move(zookeeper, tmp_path_factory):
    with two_clusters(zookeeper, tmp_path_factory.mktemp("switches")) as clusters:
        yield clusters


def accepts(cluster, topic):
    code = wire.produce(cluster.brokers[0], topic, wire.batch([b"probe"], keys=[b"k"])).error_code
    assert code in (ErrorCode.NONE, ErrorCode.POLICY_VIOLATION)
    return not code


def records(cluster, topic):
    return content({"bootstrap.servers": cluster.bootstrap}, topic)


def id_of(cluster, topic):
    with cluster.client() as client:
        return client.topic(topic).topic_id


@contextlib.contextmanager
def transaction(cluster, topic, commits=True):
    producer = transactional_producer(cluster.bootstrap, wire.fresh_name("till"))
    producer.begin_transaction()
    producer.produce(topic, b"in a transaction", b"k")
    producer.flush(TIMEOUT_S)
    yield producer
    end = wire.list_offset(cluster.brokers[0], topic, -1).offset
    (producer.commit_transaction if commits else producer.abort_transaction)(TIMEOUT_S)
    wire.wait_for_end(cluster.brokers[0], topic, end + 1)


@contextlib.contextmanager
def killed_before_the_opening():
    with mock.patch.object(Transfer, "open", side_effect=Killed), pytest.raises(Killed):
        yield


@pytest.mark.parametrize("configs", [PLAIN, {"cleanup.policy": "compact"}])
def test_a_topic_goes_there_and_back_with_only_the_differences(move, configs):
    topic = move.topic(configs=configs)
    ids = None
    for turn, way in enumerate([move, move.back] * 2):
        with transaction(way.old, topic, commits=turn < 1):  # later, only aborted records follow a gap batch
            pass
        commit(way.old, topic, topic, position := [8, 12, 3, 9][turn])
        way.ok("--topic", topic, *SWITCH)
        assert (accepts(way.old, topic), committed(way.new, topic, topic)[0]) == (False, position)
        assert records(way.new, topic) == records(way.old, topic)
        ids = ids or (id_of(move.old, topic), id_of(move.new, topic))
        assert "has moved" in way.ok("--topic", topic, *SWITCH).out
    assert (ids, accepts(move.old, topic)) == ((id_of(move.old, topic), id_of(move.new, topic)), True)
    assert dict(origin_of(move.old, topic).history) == {ids[1]: (18,)}


def test_the_way_back_drops_the_position_of_a_group_that_has_been_deleted(move):
    topic = move.topic()
    commit(move.old, topic, topic, 5)
    move.ok("--topic", topic, *SWITCH)
    administer(move.new, f"groups delete {topic}")
    move.back.ok("--topic", topic, *SWITCH)
    assert committed(move.old, topic, topic)[0] == -1


def test_the_way_back_keeps_a_group_whose_offsets_the_login_may_not_commit(move):
    topic = move.topic()
    with member(move.old, topic, topic):
        pass
    commit(move.old, topic, topic, 5)
    move.ok("--topic", topic, *SWITCH)
    for rule in ("--operation all", "--deny --operation read"):
        administer(move.old, f"acls add --principal User:ANONYMOUS --group {topic} {rule}")
    move.back.refused(f"refuses the committed offsets of group {topic}", "--topic", topic, "--once")
    assert committed(move.old, topic, topic)[0] == 5


def test_a_switch_needs_only_the_rights_in_the_manual(zookeeper, tmp_path):
    rights = {
        "old": {
            "--topic *": "read describe-configs alter write",
            "--group *": "describe describe-configs",
            "--cluster": "describe describe-configs",
        },
        "new": dict.fromkeys(("--topic *", "--group *", "--cluster"), "all"),
    }
    with contextlib.ExitStack() as stack:
        old, new = (
            stack.enter_context(running_guarded(["odradek"], tmp_path / it, f"{zookeeper}/{wire.fresh_name(it)}"))
            for it in rights
        )
        for side, own in zip((old, new), rights.values(), strict=True):
            for resource, operations in own.items():
                listed = " ".join(f"--operation {each}" for each in operations.split())
                administer(side.cluster, f"acls add --principal User:mover {resource} {listed}")
        plain = Move(old.cluster, new.cluster)
        commit(plain.old, "billing", topic := plain.topic(), 4)
        theirs, ours = (
            str(it.client_file(tmp_path / f"{at}.properties", "OAUTHBEARER", bearer("mover")))
            for at, it in enumerate((old, new))
        )
        words = "migrate", "--from", old.address(), "--from-command-config", theirs, "-b", new.address()
        for options in (["--once"], [*SWITCH, "--allow-risky"]):  # the source lacks the target's grants
            done = run(*words, "--command-config", ours, *options)
            assert (done.code, "Not moved" in done.out) == (0, False), done
        assert (plain.end(topic), committed(plain.new, "billing", topic)[0]) == (10, 4)
        assert (accepts(plain.old, topic), accepts(plain.new, topic)) == (False, True)


def test_closing_lets_a_transaction_end(move, monkeypatch):
    topic, real = move.topic(), finishing.closing_topics
    with contextlib.ExitStack() as stack:
        producer = transactional_producer(move.old.bootstrap, topic)

        def commit_once_closed():
            eventually(lambda: origin_of(move.old, topic))
            producer.commit_transaction(TIMEOUT_S)

        def closing(*arguments):
            producer.begin_transaction()
            producer.produce(topic, b"late", b"k")
            producer.flush(TIMEOUT_S)
            (thread := threading.Thread(target=commit_once_closed)).start()
            stack.callback(thread.join)
            return real(*arguments)

        stack.enter_context(monkeypatch.context()).setattr(finishing, "closing_topics", closing)
        move.ok("--topic", topic, *SWITCH, "--transaction-wait-ms", "60s")
    assert records(move.new, topic)[0][2][-1][3] == b"late"
    producer.begin_transaction()
    producer.produce(topic, b"refused", b"k")
    with pytest.raises(KafkaException):
        producer.commit_transaction(TIMEOUT_S)
    producer.abort_transaction(TIMEOUT_S)
    move.back.write(topic, 2)
    move.back.ok("--topic", topic, *SWITCH)
    assert records(move.old, topic) == records(move.new, topic)


def test_closing_gives_up_and_opens_the_source_again(move):
    topic, real = move.topic(), finishing.closing_topics
    with contextlib.ExitStack() as stack:

        def closing(*arguments):
            stack.enter_context(transaction(move.old, topic))
            return real(*arguments)

        with mock.patch.object(finishing, "closing_topics", closing):
            move.refused("closing the topics was given up", "--topic", topic, *SWITCH, "--transaction-wait-ms", "200")
        assert (accepts(move.old, topic), accepts(move.new, topic)) == (True, False)


def test_nothing_is_closed_while_an_old_transaction_is_open(move):
    topic = move.topic()
    with transaction(move.old, topic), mock.patch.object(finishing, "closing_topics", side_effect=AssertionError):
        move.refused(f"holds back {topic}-0", "--topic", topic, *SWITCH, "--transaction-wait-ms", "200")


def test_a_switch_needs_the_groups_stopped_and_takes_all_topics_or_none(move):
    topic, taken = move.topic(), move.topic()
    move.back.topic(1, taken)
    move.refused("takes all selected topics or none", "--topic", f"{topic},{taken}", *SWITCH)
    with member(move.old, topic, topic):
        move.refused(f"group {topic} has members", "--topic", topic, *SWITCH)
    assert (origin_of(move.old, topic), accepts(move.new, topic)) == (None, False)


def test_an_interrupted_switch_is_given_up_or_finished(move, tmp_path):
    topic = move.topic()
    with killed_before_the_opening():
        move.run("--topic", topic, *SWITCH)
    assert (accepts(move.old, topic), accepts(move.new, topic)) == (False, False)
    assert "are closed on" in backup(move.old.bootstrap, "create", tmp_path / "closed", "--topic", topic, code=1).err
    lost = run("migrate", "--finish", "--without-source", "--topic", topic, "-b", move.old.bootstrap)
    assert (lost.code, "it is closed" in lost.err) == (1, True)
    move.back.refused("is itself being filled from the target", "--topic", topic, "--once")
    assert "open to producers at the source again" in move.ok("--topic", topic, "--give-up").out
    assert (accepts(move.old, topic), accepts(move.new, topic)) == (True, False)
    with killed_before_the_opening():
        move.run("--topic", topic, *SWITCH)
    move.ok("--topic", topic, *SWITCH)
    move.refused("the target has taken over", "--topic", topic, "--give-up")
    move.refused("pass --allow-risky", "--topic", topic, "--give-up", "--without-target")
    assert (accepts(move.old, topic), move.end(topic), accepts(move.new, topic)) == (False, 11, True)
    move.ok("--topic", topic, "--give-up", "--without-target", "--allow-risky")
    assert accepts(move.old, topic)


def test_a_switch_that_is_given_up_at_its_last_step_leaves_one_side_open(move):
    topic, real = move.topic(), Transfer.open

    def give_up_first(*arguments, **options):
        move.ok("--topic", topic, "--give-up")
        return real(*arguments, **options)

    with mock.patch.object(Transfer, "open", give_up_first):
        move.refused("had to be closed at the source again", "--topic", topic, *SWITCH)
    assert (accepts(move.old, topic), accepts(move.new, topic)) == (False, True)


def test_a_cutover_is_repeated_after_a_rehearsal(move):
    topic = move.topic(100)
    commit(move.old, topic, topic, 40)
    move.ok("--topic", topic, "--finish")
    copy_id = id_of(move.new, topic)
    with member(move.new, topic, topic):
        pass
    commit(move.new, topic, topic, 100)
    commit(move.new, f"{topic}-rehearsed", topic, 100)
    move.write(topic, 50)
    assert move.run("--topic", topic, "--reclaim").code == 2
    assert (move.run("--topic", topic, "--finish", "--reclaim").code, move.is_open(topic)) == (130, True)
    move.ok("--topic", topic, "--finish", "--reclaim", "--force")
    assert (move.end(topic), committed(move.new, topic, topic)[0], id_of(move.new, topic)) == (150, 40, copy_id)
    assert committed(move.new, f"{topic}-rehearsed", topic)[0] == -1


def test_the_way_back_after_a_failover_saves_what_the_standby_never_had(move):
    topic = move.topic(configs={"cleanup.policy": "compact", "retention.ms": "3600000"})
    for prefix in (topic, f"saved.{topic}"):
        administer(move.old, f"acls add --principal User:ANONYMOUS --topic {prefix} --pattern prefixed --operation all")
    administer(move.old, f"acls add --principal User:{topic} --topic {topic} --deny --operation read")
    move.ok("--topic", topic, "--once")
    move.write(topic, 3, b"unreplicated")
    with transaction(move.old, topic, commits=False):
        pass
    commit(move.old, topic, topic, 13)
    former_id = id_of(move.old, topic)
    administer(move.new, f"migrate --finish --without-source --topic {topic}")
    move.back.write(topic, 20, b"on the standby")
    commit(move.new, topic, topic, 11)
    move.refused("has 20 that the source lacks", "--topic", topic, "--once")
    move.back.refused("has 5 that the source lacks", "--topic", topic, "--once")
    move.back.refused("pass --allow-risky", "--topic", topic, "--once", "--reclaim", "--force")
    assert origin_of(move.old, topic) is None
    saved = f"saved.{topic}.{former_id.hex()[:8]}"
    assert f"saved in topic {saved}" in move.back.ok("--topic", topic, "--once", "--reclaim", "--allow-risky").err
    assert [(each[0], each[3]) for each in records(move.old, saved)[0][2]] == [
        (at, b"unreplicated") for at in (10, 11, 12)
    ]
    assert ("deny", "read", saved, "literal") in acls_of(move.old, f"User:{topic}")
    with move.old.client() as client:
        assert settings_of(client, saved).in_effect.items() >= {**PLAIN, "retention.ms": "-1"}.items()
    move.back.ok("--topic", topic, *SWITCH, "--allow-risky")
    assert (records(move.old, topic), committed(move.old, topic, topic)[0]) == (records(move.new, topic), 11)
    assert dict(origin_of(move.old, topic).history) == {id_of(move.new, topic): (30,), former_id: (10,)}


def test_a_topic_that_has_lost_its_first_records_is_not_opened_again(move):
    topic = move.topic(configs=PLAIN)
    move.ok("--topic", topic, *SWITCH)
    administer(move.old, f"delete-records {topic}:0:5")
    move.back.refused("has the offsets 5 to 10 on the target, instead of 0 to 10", "--topic", topic, *SWITCH)
    assert (accepts(move.old, topic), accepts(move.new, topic)) == (False, True)

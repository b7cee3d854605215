"""A standby, a switch and a failover go on while topics are deleted and created again, and while groups read copies."""

import _thread
import collections
import contextlib
import os
import re
import time
from dataclasses import replace
from pathlib import Path
from unittest import mock

import pytest
from confluent_kafka import TopicPartition as Position

from odradek.client.admin.topics import create_topics, new_topic
from odradek.copying.copier import marks, rounds
from odradek.copying.copier.appender import PieceAppender
from odradek.copying.migration import finishing, reclaiming, standby
from odradek.copying.transfer import Transfer
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.connection import Connection
from odradek.network.client.group_offsets import commit_offsets
from odradek.network.protocol.origin_tags import Fate
from tests.cluster.test_standby_port import follow
from tests.cluster.test_switches import PLAIN, SWITCH, accepts, id_of, records
from tests.support import wire
from tests.support.backups import backup
from tests.support.commands import run
from tests.support.copy_models import Killed
from tests.support.filling import set_origin
from tests.support.moves import Move, administer, commit, committed, member, origin_of
from tests.support.polling import TIMEOUT_S, eventually
from tests.support.transactions import transactional_producer

__all__ = ["follow"]
FAILOVER = "migrate", "--finish", "--without-source"


@pytest.fixture
def move(make_cluster):
    return Move(*(make_cluster(["odradek"]) for _ in range(2)))


def values(cluster, topic):
    return [each[3] for each in records(cluster, topic)[0][2]]


def topics_of(cluster):
    return {name for name in administer(cluster, "topics list").split() if not name.startswith("__")}


def recreate(move, topic, count=2):
    move.old.delete_topic(topic)
    move.topic(0, topic)
    move.write(topic, count, b"new")


def fail_over(cluster, *options):
    return run(*FAILOVER, *options, "-b", cluster.bootstrap)


def read_up_to(cluster, group, topic, offset):
    with member(cluster, group, topic) as consumer:
        consumer.commit(offsets=[Position(topic, 0, offset)], asynchronous=False)


def test_a_stale_copy_holds_back_only_its_groups_and_names_its_cure(move, follow):
    for topic in ("orders", "other"):
        move.topic(name=topic)
        commit(move.old, "both", topic, 1)
    port = follow(move.old.bootstrap, move.new.bootstrap)
    eventually(lambda: committed(move.new, "both", "other")[0] == 1, port.said)
    saved = f"saved.orders.{id_of(move.new, 'orders').hex()[:8]}"
    recreate(move, "orders")
    eventually(lambda: "stale" in port.ready()["checks"]["topics"], port.said)
    for group in ("both", "apart"):
        commit(move.old, group, "other", 7)
    eventually(lambda: committed(move.new, "apart", "other")[0] == 7, port.said)
    assert (committed(move.new, "both", "other")[0], move.end("orders"), port["topic_stale"]) == (1, 10, {"orders": 1})
    for text in (port.said(), port.ready()["checks"]["topics"]):
        assert "migrate --once --reclaim --topic orders" in text
        assert f"[source: {move.old.bootstrap}, target: {move.new.bootstrap}]" in text

    cure = "--once", "--reclaim", "--topic", "orders"
    move.refused("pass --allow-risky", *cure)
    move.ok(*cure, "--allow-risky")
    assert (values(move.new, "orders"), values(move.new, saved)) == ([b"new"] * 2, [b"v"] * 10)
    eventually(lambda: committed(move.new, "both", "other")[0] == 7 and port.ready()["code"] == 200, port.said)


def test_the_records_that_only_a_copy_still_has_are_saved(move, follow):
    topics, (broker,) = ("continued", "marked", "idle"), move.old.brokers
    for topic in (*topics, "whole"):
        move.topic(name=topic)
    move.ok("--once")
    ids = {topic: id_of(move.new, topic) for topic in (*topics, "whole")}
    set_origin(move.new, "marked", replace(origin_of(move.new, "marked"), may_lack=True))
    broker.stop()
    for topic in topics:
        (segment,) = Path(broker.log_dirs[0]).glob(f"{topic}-0/*.log")
        os.truncate(segment, segment.stat().st_size // 2)
    broker.start()
    eventually(lambda: "Gave up" in run("log", "give-up", "--missing", "-b", move.old.bootstrap).out)
    eventually(lambda: all(len(values(move.old, each)) == 5 for each in topics))
    move.write("continued", 2, b"new")

    said = move.refused("is not moved", "--once").err
    assert all(f"--once --reclaim --topic {each}`" in said for each in topics), said
    assert "delete" not in said
    port = follow(move.old.bootstrap, move.new.bootstrap)
    eventually(lambda: "--reclaim --topic continued`" in port.said(), port.said)
    move.refused("pass --allow-risky", "--once", "--reclaim")
    move.ok("--once", "--reclaim", "--allow-risky")
    for topic in topics:
        assert values(move.new, f"saved.{topic}.{ids[topic].hex()[:8]}") == [b"v"] * 10
        assert records(move.new, topic)[0][2] == records(move.old, topic)[0][2]
    assert id_of(move.new, "whole") == ids["whole"]
    commit(move.old, "billing", "continued", 11)
    eventually(lambda: committed(move.new, "billing", "continued")[0] == 11 and port.ready()["code"] == 200, port.said)


def test_the_cure_after_bad_records_saves_only_those(move, tmp_path):
    topic, cut_ms = move.topic(0), wire.now_ms() // 1000 * 1000 + 2000
    producer = transactional_producer(move.old.bootstrap, topic)
    producer.begin_transaction()
    for value, after_ms in ((b"good", -1), (b"bad", 0), (b"worse", 1)):  # the cut lies within one batch
        producer.produce(topic, value, timestamp=cut_ms + after_ms)
    producer.commit_transaction(TIMEOUT_S)
    wire.wait_for_end(move.old.brokers[0], topic, 4)
    move.ok("--once")
    saved = f"saved.{topic}.{id_of(move.new, topic).hex()[:8]}"
    backup(move.old.bootstrap, "create", tmp_path / "backup")
    move.old.delete_topic(topic)
    backup(move.old.bootstrap, "restore", tmp_path / "backup", "--topic", topic, "--until", str(cut_ms))
    move.write(topic, 1, b"new")
    move.ok("--once", "--reclaim", "--topic", topic, "--allow-risky")
    assert (values(move.new, topic), values(move.new, saved)) == ([b"good", b"new"], [b"bad", b"worse"])


def test_a_failover_asks_before_it_opens_a_stale_copy_and_tells_each_age(move):
    stale, good = move.topic(), move.topic()
    move.ok("--once")
    recreate(move, stale)
    move.refused("is stale", *SWITCH)
    with mock.patch("odradek.timer.clock.SystemClock.wall_ms", return_value=wire.now_ms() + 7_200_000):
        done = fail_over(move.new)
    assert (done.code, move.is_open(good), move.is_open(stale)) == (1, True, False), done
    assert (f"topic {good} is 2h0m old." in done.err, "--allow-risky" in done.err) == (True, True), done
    assert (fail_over(move.new, "--allow-risky").code, move.is_open(stale)) == (0, True)


@pytest.mark.parametrize("policy", ["delete", "compact"])
def test_a_follower_stores_the_age_of_its_copies_when_the_source_is_lost(move, follow, policy):
    topic = move.topic(0, configs={"cleanup.policy": policy})
    assert not wire.produce(move.old.brokers[0], topic, wire.batch([b"v"], keys=[b"k"])).error_code
    port = follow(move.old.bootstrap, move.new.bootstrap, "--request-timeout-ms", "2000")
    eventually(lambda: port.ready()["code"] == 200 and origin_of(move.new, topic).has_caught_up, port.said)
    noted_ms = origin_of(move.new, topic).complete_ms
    time.sleep(2)
    assert origin_of(move.new, topic).complete_ms == noted_ms  # a healthy standby rarely writes to ZooKeeper
    move.old.brokers[0].kill()
    eventually(lambda: origin_of(move.new, topic).complete_ms > noted_ms, port.said)


def test_a_failover_does_not_call_an_unfinished_first_copy_young(move):
    topic = move.topic()
    with mock.patch("odradek.copying.copier.rounds.Copier.catch_up", side_effect=Killed), pytest.raises(Killed):
        move.run("--once")
    assert re.search(f"{topic} is .* old, and may never have caught up", fail_over(move.new).err)


def test_a_failover_does_not_call_a_copy_young_that_was_being_copied_afresh(move):
    topic, real = move.topic(), rounds.Copier.catch_up

    def catch_up(copier, closing):
        if not copier.topics:
            return real(copier, closing)
        copier._outdate(TopicPartition(topic, 0), rounds._MISSED)
        copier._start_afresh()
        raise KeyboardInterrupt

    with (
        mock.patch.object(rounds.Copier, "catch_up", catch_up),
        mock.patch.object(standby.Standby, "_survey", return_value=standby.DEFINITIONS_MS),
    ):
        move.ok()
    assert (move.end(topic), "may never have caught up" in fail_over(move.new).err) == (0, True)


def test_a_stale_copy_that_cannot_be_deleted_stops_no_other_topic(make_cluster):
    move = Move(make_cluster(["odradek"]), make_cluster(["odradek"], settings={"delete.topic.enable": "false"}))
    stale, other = move.topic(name="app-counts-repartition"), move.topic()
    move.ok("--once")
    recreate(move, stale)
    move.write(other, 2)
    commit(move.old, "billing", other, 12)
    move.refused(f"cannot delete topic {stale}", "--once")
    assert (move.end(other), committed(move.new, "billing", other)[0]) == (12, 12)


@pytest.mark.parametrize(("topic", "count"), [("app-counts-repartition", 10), ("empty", 0)])
def test_a_stale_copy_without_lasting_records_is_replaced_unasked(move, topic, count):
    move.topic(count, topic)
    move.ok("--once")
    recreate(move, topic)
    move.ok("--once")
    assert (topics_of(move.new), values(move.new, topic)) == ({topic}, [b"new"] * 2)


def test_the_copy_of_a_deleted_topic_is_listed_stays_and_fails_no_backup(move, tmp_path):
    kept, doomed = move.topic(), move.topic()
    backup(move.old.bootstrap, "create", tmp_path / "backup")
    move.ok("--once")
    move.old.delete_topic(doomed)
    assert f"no longer has topic {doomed}" in move.ok(*SWITCH, "--allow-risky").err
    assert (move.end(doomed), move.is_open(doomed), move.is_open(kept)) == (10, False, True)
    backup(move.new.bootstrap, "create", tmp_path / "backup")


def test_a_topic_that_is_deleted_while_it_is_closed_elsewhere_holds_no_later_switch_back(move):
    kept, doomed = move.topic(), move.topic()
    move.ok(*SWITCH)
    move.new.delete_topic(doomed)
    for way in (move.back, move, move.back):
        way.ok(*SWITCH)
    assert (topics_of(move.new), len(values(move.old, doomed)), accepts(move.old, doomed)) == ({kept}, 10, False)


def test_a_closed_topic_is_stale_once_its_successor_is_created_again(move):
    topic = move.topic()
    move.ok(*SWITCH)
    recreate(move.back, topic)
    move.back.refused(f"--reclaim --topic {topic}", "--once")
    move.back.ok("--once", "--reclaim", "--allow-risky")
    assert [values(move.old, each) for each in sorted(topics_of(move.old), key=len)] == [[b"new"] * 2, [b"v"] * 10]


def test_a_stale_copy_is_no_source_for_the_topic_that_has_replaced_its_origin(move):
    topic = move.topic()
    move.ok("--once")
    recreate(move, topic, 0)
    move.refused("is stale", "--once")
    assert f"topic {topic} is left out" in move.back.ok("--once").err
    assert accepts(move.old, topic)


def test_a_migration_leaves_the_copies_and_closed_topics_of_other_clusters_alone(move, make_cluster):
    third = Move(make_cluster(["odradek"]), move.new)
    copied, clashing = third.topic(), third.topic(name="app-counts-repartition")
    third.ok("--once")
    closed = third.back.topic()
    third.back.ok("--topic", closed, *SWITCH)
    own = move.topic()
    move.topic(2, clashing)
    said = move.refused(f"{clashing} is not moved: on the target, it belongs to another cluster", "--once").err
    assert (copied in said, closed in said) == (False, False), said
    assert [origin_of(move.new, each).known_fate for each in (copied, clashing)] == [Fate.EXISTS] * 2
    assert fail_over(move.new, "--allow-risky").code == 1
    assert (move.is_open(own), move.is_open(closed), move.end(clashing)) == (True, False, 10)


def test_a_failover_asks_before_it_opens_the_copies_of_several_clusters(move, make_cluster):
    third = Move(make_cluster(["odradek"]), move.new)
    for way, topic in ((move, "lost-1"), (move, "lost-2"), (third, "live")):
        way.topic(1, topic)
        way.ok("--once")
    done = fail_over(move.new)
    assert (done.code, move.is_open("lost-1"), move.is_open("live")) == (1, False, False), done
    for topics in ("lost-1,lost-2", "live"):
        peer = origin_of(move.new, topics.split(",")[0]).peer
        assert re.search(f"cluster {peer}: .*\n.* --topic {topics}\n", done.err), done
    assert fail_over(move.new, "--topic", "lost-*").code == 0
    assert [move.is_open(each) for each in ("lost-1", "lost-2", "live")] == [True, True, False]


def test_the_way_back_leaves_out_the_copies_that_have_not_been_opened(move, make_cluster):
    third = Move(make_cluster(["odradek"]), move.new)
    own, deleted, foreign = move.topic(), move.topic(), third.topic()
    for way in (move, third):
        way.ok("--once")
    set_origin(move.new, deleted, replace(origin_of(move.new, deleted), peer=""))  # as release 0.14.0 stores it
    move.old.delete_topic(deleted)
    move.ok(*SWITCH)
    for options in (["--once"], SWITCH):
        said = move.back.ok(*options).err
        assert all(f"topic {each} is left out" in said for each in (deleted, foreign)), said
    move.ok("--once")  # now all topics of the standby are unopened copies
    move.back.refused("is itself being filled", "--once")
    assert (topics_of(move.old), accepts(move.old, own), origin_of(move.new, foreign).is_filling) == ({own}, True, True)
    move.back.ok("--once", "--topic", foreign)
    assert move.back.end(foreign) == 10


def test_a_mere_standby_can_be_copied_but_not_switched_from(move, make_cluster):
    onward, topic = Move(move.new, make_cluster(["odradek"])), move.topic()
    move.back.topic(1, "saved.orders.0123abcd")
    for way in (move, onward):
        way.ok("--once")
    assert onward.end(topic) == 10
    onward.refused("is still being filled at the source", *SWITCH)


def test_an_origin_that_names_no_cluster_is_adopted_only_by_the_source_that_has_its_topic(move):
    """Releases up to 0.14.0 store no cluster."""
    kept, deleted, recreated = topics = move.topic(), move.topic(), move.topic(name="app-counts-repartition")
    move.ok("--once")
    for topic in topics:
        set_origin(move.new, topic, replace(origin_of(move.new, topic), peer=""))
    move.old.delete_topic(deleted)
    recreate(move, recreated)
    assert f"topic {deleted} refuses producers on the target" in move.refused("is stale", "--once").err
    assert (origin_of(move.new, deleted).fate, move.end(recreated)) == (Fate.EXISTS, 10)
    move.old.delete_topic(kept)
    move.refused("is stale", "--once")
    assert origin_of(move.new, kept).fate is Fate.DELETED


def test_a_follower_keeps_a_stale_copy_that_gets_its_first_records_while_it_is_judged(move):
    topic, append, survey = move.topic(), PieceAppender.append, standby.Standby._survey
    first_id = id_of(move.old, topic)

    def append_late(appender, pieces):
        recreate(move, topic)
        time.sleep(1.5)  # a survey finds the copy stale and empty
        return append(appender, pieces)

    def survey_until_judged(follower):
        survey(follower)
        if any(each.topic_id != first_id for each in follower.plan.wanted.topics.values()):
            _thread.interrupt_main()
            return standby.DEFINITIONS_MS
        return 100

    with (
        mock.patch.object(PieceAppender, "append", append_late),
        mock.patch.object(standby.Standby, "_survey", survey_until_judged),
        mock.patch.object(standby, "POSITIONS_MS", 100),
    ):
        move.run()
    assert (origin_of(move.new, topic).topic_id, values(move.new, topic)) == (first_id, [b"v"] * 10)


def compact(cluster, topic, *pairs):
    """Write these keys and values, and wait until the cleaner has left only the last value of each key."""
    for key, value in pairs:
        assert not wire.produce(cluster.brokers[0], topic, wire.batch([value], keys=[key])).error_code

    def is_clean():
        wire.produce(cluster.brokers[0], topic, wire.batch([b"v"], keys=[b"k"]))
        return [it for it in values(cluster, topic) if it != b"v"] == [it for it in dict(pairs).values() if it]

    eventually(is_clean)


def test_a_follower_deletes_no_compacted_copy_and_marks_one_that_has_missed_a_tombstone(make_cluster, follow):
    move = Move(make_cluster(["odradek"], settings={"log.cleaner.backoff.ms": "50"}), make_cluster(["odradek"]))
    eager = {"cleanup.policy": "compact", "delete.retention.ms": "1", "max.compaction.lag.ms": "1"}
    for topic in ("missed", "updated"):
        move.topic(0, topic, configs=eager)
        compact(move.old, topic, (b"tea", b"1"))
    move.ok("--once")
    ids = [id_of(move.new, each) for each in ("missed", "updated")]
    compact(move.old, "missed", (b"tea", None))
    compact(move.old, "updated", (b"tea", b"2"), (b"tea", b"3"))
    port = follow(move.old.bootstrap, move.new.bootstrap)
    eventually(lambda: port.ready()["code"] == 200, port.said)
    assert [id_of(move.new, each) for each in ("missed", "updated")] == ids
    assert [origin_of(move.new, each).may_lack for each in ("missed", "updated")] == [True, False]
    eventually(lambda: port["lacks"] == {"tombstones": 1} and "--once --topic missed`" in port.said(), port.said)
    assert "values that the source has deleted" in fail_over(move.new, "--topic", "missed").err
    assert (move.is_open("missed"), b"1" in values(move.new, "missed")) == (False, True)

    move.ok("--once", "--topic", "missed")
    move.write("missed", 1, b"later")
    eventually(lambda: set(values(move.new, "missed")) - {b"v"} == {b"later"} and not port["lacks"], port.said)


def test_a_follower_fills_the_copy_of_an_idle_topic_again_after_a_deletion_or_an_interrupted_repair(move, follow):
    topic = move.topic()
    move.ok("--once")
    set_origin(move.new, topic, replace(origin_of(move.new, topic), may_lack=True))
    port = follow(move.old.bootstrap, move.new.bootstrap)

    def repair():
        with mock.patch.object(rounds.Copier, "catch_up", side_effect=Killed), pytest.raises(Killed):
            move.run("--once", "--topic", topic)

    def is_filled_again():
        with move.new.client() as client:
            copy = client.metadata([topic]).topics[topic]
        return copy.partitions and copy.topic_id != earlier and port.ready()["code"] == 200 and move.end(topic) == 10

    for lose in (repair, lambda: administer(move.new, f"topics delete {topic}")):
        eventually(lambda: port.ready()["code"] == 200, port.said)
        earlier = id_of(move.new, topic)
        lose()
        eventually(is_filled_again, port.said)


@pytest.mark.parametrize("selection", [(), ("--topic", "orders,job-*")], ids=["all", "a pattern"])
def test_topics_that_come_and_go_leave_the_follower_healthy(move, follow, selection):
    move.topic(100, "orders")
    move.topic(1, "job-0")
    port = follow(move.old.bootstrap, move.new.bootstrap, *selection)
    eventually(lambda: port.ready()["code"] == 200, port.said)
    for number in range(1, 21):
        move.old.delete_topic(f"job-{number - 1}")
        commit(move.old, "billing", "orders", number)
        move.topic(2, f"job-{number}")
        time.sleep(number % 5 * 0.07)
        assert port["topic_failed"] == {}, port.said()
    move.old.delete_topic("job-20")
    commit(move.old, "billing", "orders", 50)
    eventually(lambda: committed(move.new, "billing", "orders")[0] == 50 and port.ready()["code"] == 200, port.said)
    assert not re.search("falling behind|is not moved", port.said()), port.said()


def test_a_switch_that_has_opened_some_topics_can_only_be_finished_although_they_are_followed_back(move):
    topics, real = sorted(move.topic() for _ in range(3)), marks.open_copies
    move.ok(*SWITCH)

    def open_two(client, openings):
        real(client, {name: openings[name] for name in topics[:2]})
        raise Killed

    with mock.patch("odradek.copying.transfer.open_copies", open_two), pytest.raises(Killed):
        move.back.run(*SWITCH)
    move.write(topics[0], 1)
    move.refused(f"topic {topics[2]}: the source is itself being filled", *SWITCH)
    move.refused("is itself being filled", "--once")  # as the follower of the first direction does
    assert origin_of(move.new, topics[0]).is_filling
    move.back.refused("the target has taken over", "--give-up")
    move.back.ok(*SWITCH)
    assert [(accepts(move.old, each), accepts(move.new, each)) for each in topics] == [(True, False)] * 3


def test_groups_are_reset_once_and_then_keep_what_they_read_on_the_former_main(move):
    topic = move.topic(configs=PLAIN)
    for group in ("stays", "rewound", "dropped"):
        read_up_to(move.old, group, topic, 5)
    move.ok(*SWITCH)
    administer(move.new, "groups delete dropped")
    assert f"group dropped loses its offsets on the target that the source lacks: {topic}-0 at 5" in (
        move.back.ok("--once").err
    )
    for group in ("stays", "new"):
        read_up_to(move.old, group, topic, 8)
    commit(move.new, "rewound", topic, 2)
    for options in (["--once"], SWITCH):
        move.back.ok(*options)
        assert [committed(move.old, it, topic)[0] for it in ("stays", "new", "rewound", "dropped")] == [8, 8, 2, -1]


def test_a_reset_that_is_killed_after_it_has_deleted_a_group_is_repeated(move):
    topic, real = move.topic(configs=PLAIN), reclaiming.delete_group
    read_up_to(move.old, "billing", topic, 5)
    move.ok(*SWITCH)

    def delete(*arguments):
        real(*arguments)
        raise Killed

    with mock.patch.object(reclaiming, "delete_group", delete), pytest.raises(Killed):
        move.back.run("--once")
    assert committed(move.old, "billing", topic)[0] == -1
    move.back.ok("--once")
    assert committed(move.old, "billing", topic)[0] == 5


def test_a_group_that_also_read_a_diverged_topic_follows_a_later_rewind(move):
    level, diverged = move.topic(), move.topic()
    for topic in (level, diverged):
        read_up_to(move.old, "billing", topic, 8)
    move.ok("--once")
    move.write(diverged, 1)
    assert fail_over(move.new).code == 0
    move.back.ok("--once", "--reclaim", "--allow-risky")
    commit(move.new, "billing", level, 2)
    move.back.ok(*SWITCH)
    assert [committed(move.old, "billing", each)[0] for each in (level, diverged)] == [2, 8]


def test_a_topic_is_not_reclaimed_under_a_group_that_would_stay_ahead(move):
    topic = move.topic()
    commit(move.old, "billing", topic, 4)
    move.ok("--finish")
    with member(move.new, "billing", topic) as consumer:
        consumer.commit(offsets=[Position(topic, 0, 10)], asynchronous=False)
        move.refused("cannot be reset", "--once", "--reclaim", "--force")
    assert move.is_open(topic)


def test_a_group_at_the_old_end_stands_behind_the_gap(move, tmp_path):
    topic = move.topic()
    for group, offset in (("level", 10), ("behind", 9)):
        commit(move.old, group, topic, offset, "note")
    move.ok("--once")
    backup(move.old.bootstrap, "create", tmp_path / "backup")
    move.old.delete_topic(topic)
    backup(move.old.bootstrap, "restore", tmp_path / "backup", "--gap", "1000")
    assert fail_over(move.new, "--gap", "1000").code == 0
    for cluster in (move.old, move.new):
        assert [committed(cluster, each, topic) for each in ("level", "behind")] == [(1010, "note"), (9, "note")]


def test_a_refusal_lists_all_that_allow_risky_would_accept(move):
    topic = move.topic()
    for group in ("here", "there", "deleted"):
        commit(move.old, group, topic, 4)
    move.ok("--once")
    administer(move.old, "groups delete deleted")
    with member(move.old, "here", topic), member(move.new, "there", topic):
        for options in (["--finish"], SWITCH):
            said = move.refused("pass --allow-risky", *options).err
            for group in ("here", "there"):
                assert re.search(f"group {group} has members .* without --allow-risky", said), said


def test_the_requests_between_closing_and_opening_do_not_grow_with_the_groups(move):
    names, sent = [f"topic-{at}" for at in range(30)], collections.Counter()
    with move.old.client() as client:
        create_topics(client, [new_topic(name, 1, 1, ()) for name in names])
        for name in names:
            move.old.wait_topic(name, 1)
        for number in range(300):
            commit_offsets(client, f"group-{number}", {(names[number % 30], 0): (0, "")})
    closing, opening, send = finishing.closing_topics, Transfer.open, Connection.send_request

    def counted(connection, request, *arguments, **options):
        sent[type(request).__name__] += 1
        return send(connection, request, *arguments, **options)

    with contextlib.ExitStack() as counting:

        def close(*arguments):
            counting.enter_context(mock.patch.object(Connection, "send_request", counted))
            return closing(*arguments)

        def open_(*arguments, **options):
            with counting:
                return opening(*arguments, **options)

        with mock.patch.object(finishing, "closing_topics", close), mock.patch.object(Transfer, "open", open_):
            move.ok(*SWITCH)
    assert 0 < sent.total() < 200, sent
    assert committed(move.new, "group-299", names[29])[0] == 0


def test_offsets_in_an_open_transaction_keep_the_topics_from_opening(move):
    topic = move.topic()
    read_up_to(move.old, "billing", topic, 2)
    producer = transactional_producer(move.old.bootstrap, topic)
    with member(move.old, "billing", topic) as consumer:
        producer.begin_transaction()
        producer.send_offsets_to_transaction([Position(topic, 0, 9)], consumer.consumer_group_metadata(), TIMEOUT_S)
    move.refused("group billing has offsets in an open transaction", "--finish")


def test_describe_and_health_show_the_topics_that_refuse_producers(move):
    for topic in ("closed", "filling", "orphaned", "stale"):
        move.topic(1, topic)
    move.ok("--topic", "closed", *SWITCH)
    move.ok("--once")
    move.old.delete_topic("orphaned")
    recreate(move, "stale")
    move.refused("is stale", "--once")
    for cluster, topics in ((move.old, ["closed"]), (move.new, ["filling", "orphaned", "stale"])):
        states = re.findall(r"^Topic: (\w+)\t.*\tState: (\w+)$", administer(cluster, "topics describe"), re.MULTILINE)
        health = run("cluster", "health", "--disk-warning", "100", "--disk-critical", "101", "-b", cluster.bootstrap)
        assert (states, health.code) == ([(each, each) for each in topics], 0), health
        assert all(re.search(f"{each.title()}: +1 topic .*: {each}", health.out) for each in topics), health


def test_copy_asks_before_it_replays_a_saved_topic_into_a_compacted_one(move):
    for name in ("saved.prices.0123abcd", "prices.saved-0123abcd", "ordinary"):
        move.topic(1, name)
    move.topic(0, "prices", configs={"cleanup.policy": "compact"})
    move.topic(0, "orders")
    for line, code in (
        ("saved.prices.0123abcd prices", 130),
        ("prices.saved-0123abcd prices", 130),
        ("saved.prices.0123abcd prices --force", 0),
        ("saved.prices.0123abcd orders", 0),
        ("ordinary prices", 0),
    ):
        assert run("copy", *line.split(), "-b", move.old.bootstrap).code == code, line
    assert len(values(move.old, "prices")) == 2

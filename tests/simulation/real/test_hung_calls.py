"""One call hangs, or the disks of several brokers do."""

import operator
from unittest.mock import Mock

import pytest

from odradek.broker.api import list_offsets
from odradek.broker.replication.leader import cold_reads
from odradek.broker.replication.replica.remote_tier import StoreNeededError
from odradek.broker.requests.fetch import reads
from odradek.broker.requests.fetch.responses import Responses
from odradek.broker.requests.fetch.subscriptions import Reader
from odradek.log.files import read_errors
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.disk_rules import DiskRules
from tests.simulation.real.hung_calls import STALL_MS, creating, failures, hanging_site, producing, send
from tests.simulation.real.ledger import ledger
from tests.simulation.real.repairs import a_lost_segment_is_pieced_together_from_two_damaged_replicas
from tests.simulation.real.scripted_site import TP
from tests.simulation.real.server import NETWORK_THREAD
from tests.support import wire


@pytest.mark.system
@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("fails", [False, True])
def test_each_watched_call_hangs_in_turn(tmp_path, fails):
    found = dict(failures(tmp_path, fails=fails))
    assert len(found) > 25
    assert {place: error for place, error in found.items() if error} == {}


@pytest.mark.parametrize(
    ("stalled", "leader", "isr"), [((2, 3), 1, {1, 2, 3}), ((1, 2, 3), 1, {1, 2, 3}), ((1, 2), 3, {2, 3})]
)
def test_a_stalled_replica_leaves_only_if_that_helps(tmp_path, stalled, leader, isr):
    with hanging_site(tmp_path) as (site, calls):
        site.cluster.runtime.run_for(2_500)  # until the records are no longer fresh
        directories = tuple(site.log(number).parent_dir for number in stalled)
        calls.hangs = lambda path, place: path.startswith(directories) and "walk_headers" in place
        for number in stalled:
            send(site, number, wire.fetch_request(TP.topic, 1, rack_id="near"), 11)
        site.cluster.runtime.run_for(STALL_MS + 3_000)
        assert all(site.log(n).env.disks[site.log(n).parent_dir].state.is_stalled for n in stalled)
        assert (site.state.leader, set(site.state.isr)) == (leader, isr)
        site.produce(2)
        calls.over.set()
        site.check_whole(1, 2, 3)


def test_followers_whose_syncs_hang_do_not_count_although_they_stay_in_the_isr(tmp_path):
    with hanging_site(tmp_path) as (site, calls):
        directories, end = tuple(site.log(number).parent_dir for number in (2, 3)), site.log(1).log_end_offset
        calls.hangs = lambda path, place: path.startswith(directories) and place.startswith("Journal.write")
        site.ask(1, wire.produce_request(TP.topic, wire.batch([b"unsynced"]), acks=1), 9)
        site.cluster.runtime.run_for(STALL_MS + 3_000)
        assert [site.log(number).log_end_offset for number in site.state.isr] == [end + 1] * 3
        assert site.log(1).high_watermark == end
        calls.over.set()
        site.wait(lambda: site.log(1).high_watermark == end + 1)


def test_an_event_loop_that_hangs_in_a_round_is_taken_over(tmp_path):
    with hanging_site(tmp_path) as (site, calls):
        runtime, threads = site.cluster.runtime, []
        for name in ("other", "lone"):
            site.ask(4, creating(name, [1], min_insync_replicas="1", segment_bytes="100000"), 4)
        for _ in range(20):
            site.ask(1, producing("lone", 1), 9)
        log = site.cluster.brokers[1].server.log_manager.get_log(TopicPartition("lone", 0))
        calls.hangs = lambda path, place: (
            path.startswith(log.parent_dir)
            and place.startswith("Journal.write")
            and not threads.append(runtime.current)
        )
        send(site, 1, producing("lone", 1), 9)
        site.wait(lambda: threads)
        began_ms, end = runtime.now_ms(), log.log_end_offset
        assert site.ask(1, producing("other"), 9).responses[0].partition_responses[0].error_code == ErrorCode.NONE
        assert (threads[0].name, runtime.now_ms() - began_ms < 1_000) == (NETWORK_THREAD, True)
        assert log.high_watermark == end - 1
        calls.over.set()
        site.wait(lambda: log.high_watermark >= end)


def test_a_failed_directory_is_given_up_by_watched_calls(tmp_path):
    with hanging_site(tmp_path) as (site, _):
        site.cluster.brokers[1].server.log_manager.report_failure(site.log(1).parent_dir, "EIO")
        site.wait(lambda: set(site.state.isr) == {2, 3})


@pytest.mark.parametrize(
    ("rule", "fault"),
    [
        (Invariant.WATCHED_CALLS, (read_errors, "watched_read", operator.call)),
        (Invariant.LOOP_CHECKS, (cold_reads, "reader_for", lambda log, is_follower: None)),
    ],
)
def test_a_read_of_old_records_that_breaks_a_rule_is_found(tmp_path, rule, fault):
    with hanging_site(tmp_path) as (site, _):
        site.cluster.runtime.run_for(2_500)  # until the records are no longer fresh
        site.patch(*fault)
        with pytest.raises(InvariantBroken, match=rule.name):
            site.ask(1, wire.fetch_request(TP.topic, 1), 11)


@pytest.mark.parametrize(("owner", "name"), [(reads, "read_entries"), (Reader, "_go_on"), (Responses, "respond")])
def test_a_fetch_that_raises_on_a_reader_thread_gets_an_error_and_keeps_no_file(tmp_path, owner, name):
    with hanging_site(tmp_path) as (site, _):
        site.cluster.runtime.run_for(2_500)
        function, failed = getattr(owner, name), []

        def fail_once(*arguments):
            if failed or "reader" not in site.cluster.runtime.current.name:
                return function(*arguments)
            results = [] if owner is reads else arguments[-1 if owner is Reader else 2]
            failed.append([result for _, result in results])
            raise RuntimeError

        site.patch(owner, name, fail_once)
        response = site.ask(1, wire.fetch_request(TP.topic, 1), 11)
        answer = response if owner is Responses else response.responses[0].partitions[0]
        assert answer.error_code == ErrorCode.UNKNOWN_SERVER_ERROR
        assert owner is reads or [result.records for result in failed[0]] == [None]


def test_a_search_by_time_that_raises_on_a_reader_thread_gets_an_error(tmp_path):
    with hanging_site(tmp_path) as (site, _):
        site.patch(list_offsets, "_answer", Mock(side_effect=StoreNeededError))  # and the broker has no store
        topic = ListOffsetsTopic(name=TP.topic, partitions=[ListOffsetsPartition(timestamp=1)])
        response = site.ask(1, ListOffsetsRequest(replica_id=-1, topics=[topic]), 5)
        assert response.topics[0].partitions[0].error_code == ErrorCode.KAFKA_STORAGE_ERROR


def test_a_repair_keeps_the_rules(tmp_path):
    with ledger(0, tmp_path) as site:
        DiskRules(site.cluster)
        a_lost_segment_is_pieced_together_from_two_damaged_replicas(site)

"""The reporter repeats a replica's state until the controller has acted, and is silent otherwise."""

import threading
from types import SimpleNamespace

from odradek.broker.replication.availability import may_fetch
from odradek.broker.replication.health.reports import Reporter
from odradek.broker.replication.health.stalls import StalledReplicas
from odradek.broker.replication.replica import events
from odradek.broker.replication.replica.machine import Replica
from odradek.broker.replication.replica.state import GUARDED
from odradek.log.directory.admission import State
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.replica_tags import Reports, carried
from tests.unit.broker.harness import LeadingBroker

TP = TopicPartition("t", 0)


class Follower:
    topic_partition, log, is_leader, lock = TP, None, False, threading.RLock()

    def __init__(self):
        self.replica = Replica(TP)
        self.replica.take(events.Told(3, GUARDED, is_in_isr=True))
        self.replica.take(events.Follows(2, 3))


class Site:
    def __init__(self):
        self.sent, self.timers = [], []
        scheduler = SimpleNamespace(schedule_once=lambda name, work, delay_ms: self.timers.append(work))
        self.reporter = Reporter(1, lambda: 7, self, scheduler)
        self.reporter.is_heard = True

    def send(self, api, build, callback):
        self.sent.append(carried(build(3), Reports))
        callback(None)

    def pass_seconds(self, count):
        for _ in range(count):
            due, self.timers[:] = list(self.timers), []
            for work in due:
                work()


def test_a_resignation_is_repeated_until_the_replica_has_left_the_isr():
    site, partition = Site(), Follower()
    partition.replica.take(events.LostRecords())
    site.reporter.report(partition)
    site.pass_seconds(2)
    partition.replica.take(events.IsrChanged(3, is_in_isr=False))
    site.pass_seconds(2)
    assert [(each.leader_epoch, each.resigns) for sent in site.sent for each in sent.replicas] == [(3, True)] * 3
    assert site.timers == []


def test_a_stall_is_repeated_while_it_lasts():
    site, stalled = Site(), [TP]
    site.reporter.stalled = lambda: list(stalled)
    site.reporter.report_stall()
    site.pass_seconds(1)
    stalled.clear()
    site.pass_seconds(2)
    assert ([len(sent.stalled) for sent in site.sent], site.timers) == ([1, 1], [])


def test_nothing_is_sent_to_a_controller_that_takes_no_reports():
    site = Site()
    site.reporter.is_heard = False
    site.reporter.report(Follower())
    assert site.sent == []


def watched_broker(tmp_path, site, can_leave):
    """A follower with a stalled directory, and the listener of its watch."""
    broker = LeadingBroker(tmp_path)
    broker.obey(2, [2, 1], 1)
    manager = broker.manager
    manager.disks.directories = [directory := manager.disks[broker.directory]]
    directory.state = State(is_stalled=True)
    stalls = StalledReplicas(manager.partitions, broker.cache, broker.delayed, broker.scheduler, site.reporter)
    stalls._can_leave = can_leave
    return directory, stalls


def test_a_stall_that_begins_during_the_last_repetition_is_reported(tmp_path):
    site = Site()
    directory, stalls = watched_broker(tmp_path, site, lambda tp: True)
    directory.state, leaving = State(), site.reporter.stalled

    def stall_after_the_look():
        found, site.reporter.stalled, directory.state = leaving(), leaving, State(is_stalled=True)
        stalls.on_check()
        return found

    site.reporter.report(Follower())
    site.reporter.stalled = stall_after_the_look
    site.pass_seconds(1)
    for _ in range(10):
        stalls.on_check()
    assert [len(sent.stalled) for sent in site.sent] == [0, 1]


def test_replicas_that_cannot_leave_are_looked_at_once_a_second(tmp_path):
    looks = []
    _, stalls = watched_broker(tmp_path, Site(), looks.append)
    for _ in range(30):
        stalls.on_check()
    assert len(looks) == 3


def test_a_replica_that_is_created_during_a_stall_does_not_fetch_to_join_the_isr(tmp_path):
    broker = LeadingBroker(tmp_path)
    broker.manager.disks[broker.directory].state = State(is_stalled=True)
    broker.obey(2, [2], 1)
    assert not may_fetch(broker.partition, broker.partition.log)


def test_a_stalled_replica_fetches_only_while_it_is_in_the_isr_and_a_failed_one_never(tmp_path):
    broker = LeadingBroker(tmp_path)
    broker.obey(2, [2, 1], 1)
    partition, directory = broker.partition, broker.manager.disks[broker.directory]
    for is_in_isr, stalled in ((True, True), (False, False)):
        partition.replica.take(events.IsrChanged(1, is_in_isr))
        for state, fetches in ((State(is_stalled=True), stalled), (State(), True), (State(has_failed=True), False)):
            directory.state = state
            assert may_fetch(partition, partition.log) is fetches

"""Hangs each watched call of a broker's first log directory in turn: `python -m tests.simulation.real.hung_calls`.

A first run finds the places in the code that make such calls. The simulation is deterministic, so each later run
reaches its place again. The other directory must be served meanwhile, and the controller must learn the truth.
"""

from __future__ import annotations

import logging
import sys
import tempfile
from contextlib import contextmanager
from pathlib import Path

from odradek.log.directory import watch
from odradek.log.files import handles, read_errors
from odradek.log.files.file_range import OpenFile
from odradek.log.segments.checked import CheckedRanges
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.create_topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreateTopicsRequest,
)
from odradek.network.protocol.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from odradek.network.protocol.messages.describe_log_dirs import DescribeLogDirsRequest
from odradek.network.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from odradek.platform import disk
from tests.simulation.real import threads
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.client import Client
from tests.simulation.real.disk import path_of_file
from tests.simulation.real.disk_rules import DiskRules
from tests.simulation.real.history import History
from tests.simulation.real.scripted_site import CONFIG, TP, Site
from tests.simulation.real.substitutes import simulate_all_locks
from tests.support import wire

STALL_MS = 2_000
SERVED_MS = 3_000
"""For a write with acks=all and a read in the other directory, from the beginning of the hang."""
SETTINGS = CONFIG | {"odradek.disk.stall.timeout.ms": str(STALL_MS), "replica.lag.time.max.ms": "30000"}


class Calls(dict):
    """In place of `CALLS`. A call hangs if `hangs(path, place)` says so."""

    def __init__(self):
        self.hangs, self.over = lambda path, place: False, threads.Event()

    def __setitem__(self, key, call):
        super().__setitem__(key, call)
        frame = sys._getframe(2)
        while frame.f_code.co_filename in (disk.__file__, handles.__file__, read_errors.__file__) or (
            frame.f_code is OpenFile.read_at.__code__
        ):
            frame = frame.f_back
        if self.hangs(f"{path_of_file(call[1])}/", f"{frame.f_code.co_qualname}:{frame.f_lineno}"):
            self.over.wait()


@contextmanager
def hanging_site(directory):
    directory.mkdir(exist_ok=True)
    disabled = logging.root.manager.disable
    logging.disable(logging.CRITICAL)
    try:
        with Cluster(0, directory, 4, SETTINGS) as cluster:
            site, calls = Site(cluster, cluster.patch), Calls()
            simulate_all_locks(cluster.patch)
            DiskRules(cluster)
            for module in (disk, watch):
                cluster.patch(module, "CALLS", calls)
            site.begin(8, min_insync_replicas=2)
            for segment in (each for number in (1, 2, 3) for each in site.log(number).segments):
                segment.checked = CheckedRanges()  # as for old records, which a reader thread has to check
            yield site, calls
    finally:
        logging.disable(disabled)


def creating(name, replicas, **config):
    topic = CreatableTopic(
        name=name,
        num_partitions=-1,
        replication_factor=-1,
        assignments=[CreatableReplicaAssignment(partition_index=0, broker_ids=replicas)],
        configs=[CreatableTopicConfig(name=key.replace("_", "."), value=value) for key, value in config.items()],
    )
    return CreateTopicsRequest(topics=[topic], timeout_ms=3_000)


def producing(topic, size=400):
    return wire.produce_request(topic, wire.batch([bytes(size)]))


def send(site, broker, request, version):
    """Without waiting for the response."""
    client = Client(site.cluster, "client", History(site.cluster.note))
    client.work = lambda: client.until(lambda: client.ask(broker, request, version))
    client.start()


def _activity():
    """Requests with their broker and version. Broker 1 gives its directories new topics in turn."""
    by_time = ListOffsetsTopic(name=TP.topic, partitions=[ListOffsetsPartition(timestamp=1)])
    deletion = DeleteRecordsTopic(name=TP.topic, partitions=[DeleteRecordsPartition(offset=9)])
    yield 4, creating("synced", [1, 2, 3], flush_messages="1"), 4
    yield 4, creating("filler", [1]), 4
    yield 4, creating("followed", [2, 1, 3]), 4
    yield 1, producing("synced"), 9
    yield 2, producing("followed"), 9
    yield from [(1, producing(TP.topic), 9)] * 3
    yield 1, wire.fetch_request(TP.topic, 1), 11
    yield 1, ListOffsetsRequest(replica_id=-1, topics=[by_time]), 5
    yield 1, DescribeLogDirsRequest(topics=None), 4
    yield 1, DeleteRecordsRequest(topics=[deletion], timeout_ms=3_000), 2
    yield 4, DeleteTopicsRequest(topic_names=["synced"], timeout_ms=3_000), 3


def play(directory, place=None, *, fails=False):
    """Without a `place`, nothing hangs. Returns the places that were reached."""
    with hanging_site(directory) as (site, calls):
        runtime, logs, reached = site.cluster.runtime, site.cluster.brokers[1].server.log_manager, {}
        site.ask(4, creating("other", [1, 2, 3], min_insync_replicas="3"), 4)
        _use_other(site)
        sick = logs.env.disks[site.log(1).parent_dir]
        assert logs.get_log(TopicPartition("other", 0)).parent_dir != sick.path

        def hangs(path, here):
            is_first = path.startswith(f"{sick.path}/") and here not in reached
            reached.update({here: None} if is_first else {})
            return is_first and here == place

        calls.hangs = hangs
        for step in _activity():
            send(site, *step)
            if runtime.poll(lambda: place in reached, 200):
                break
        runtime.poll(lambda: place in reached, 4_000)  # for periodic work
        if place is not None:
            assert place in reached
            _check(site, sick, fails=fails)
            calls.over.set()
            _use_other(site)
            site.wait(lambda: set(site.state.isr) == ({2, 3} if fails else {1, 2, 3}))
        return list(reached)


def _use_other(site):
    def work(client):
        written = client.ask(1, producing("other", 1), 9).responses[0].partition_responses[0]
        if written.error_code:
            return None
        fetched = client.ask(1, wire.fetch_request("other", written.base_offset), 11)
        return len(wire.records_of(fetched.responses[0].partitions[0]))

    began_ms = site.cluster.runtime.now_ms()
    assert site.run(work) == 1
    assert site.cluster.runtime.now_ms() - began_ms < SERVED_MS


def _check(site, sick, *, fails):
    _use_other(site)
    if fails:
        site.cluster.runtime.poll(lambda: sick.state.dragging_ms, 1_000)
        site.cluster.brokers[1].server.log_manager.report_failure(sick.path, "EIO in another call")
    site.cluster.runtime.run_for(STALL_MS + 500)
    _use_other(site)
    if fails or sick.state.is_stalled:
        site.wait(lambda: site.state.leader in (2, 3) and set(site.state.isr) == {2, 3})
    else:
        assert not sick.state.waited_ms
        assert (site.state.leader, set(site.state.isr)) == (1, {1, 2, 3})
    assert set(site.cluster.state_of(TopicPartition("other", 0)).isr) == {1, 2, 3}


def failures(directory, *, fails, wanted=lambda place: True):
    """Each place with what has gone wrong there, or None."""
    for number, place in enumerate(filter(wanted, play(directory / "first"))):
        try:
            play(directory / str(number), place, fails=fails)
        except Exception as error:
            yield place, error
        else:
            yield place, None


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as name:
        for found in failures(Path(name), fails="--fails" in sys.argv):
            print(*map(repr, found), flush=True)

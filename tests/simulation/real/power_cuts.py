"""Scripted losses of power on all machines that have a replica of the partition."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.brokers import SYNCS
from tests.simulation.real.files import File
from tests.simulation.real.lost_data import script
from tests.simulation.real.scripted_site import TP
from tests.support import wire


def _start_syncing(site, *numbers):
    site.cluster.config = site.cluster.config | {SYNCS: "true"}
    site.start(*numbers)


def _cut_power(site, *numbers):
    site.kill(*numbers)
    for number in numbers:
        site.cluster.disk.lose(site.cluster.brokers[number].directory)


@script
def an_only_replica_keeps_what_it_acknowledged_through_power_cuts(site):
    _start_syncing(site, 4, 1)
    site.create_topic(replicas=[1])
    for _ in range(5):
        site.produce(30)
        _cut_power(site, 1)
        site.start(1)
    site.check_whole(1)


@script
def replicas_that_lose_power_together_keep_what_they_acknowledged(site):
    """Their leader returns last."""
    _start_syncing(site, 4, 1, 2, 3)
    site.create_topic(segment_bytes=1 << 20, min_insync_replicas=1)
    for _ in range(6):
        site.settle(1, 2, 3)
        site.produce(30)
        leader = site.state.leader
        _cut_power(site, 4, 1, 2, 3)
        site.start(*(followers := sorted({1, 2, 3} - {leader})))
        if short := [each for each in followers if site.stored(each, "*.log") != site.values]:
            raise InvariantBroken(Invariant.COMPLETE_ISR, f"brokers {short} lack acknowledged records")
        site.start(4)
        site.produce(2)  # or the former leader could still claim its records
        site.start(leader)
    site.check_whole(1, 2, 3)


@script
def a_leader_keeps_what_it_acknowledged_while_its_only_follower_was_restarting(site):
    _start_syncing(site, 4, 1, 2)
    site.create_topic(replicas=[1, 2], segment_bytes=1 << 20, min_insync_replicas=1)
    for _ in range(4):
        site.settle(1, 2)
        leader = site.state.leader
        site.stop(3 - leader)
        site.produce(100)
        _cut_power(site, leader)
        site.start(3 - leader, leader)
    site.check_whole(1, 2)


@script
def a_batch_that_the_leader_lost_before_its_roll_is_stored_once(site):
    """Only the replica that returns last has it, and the producer repeats it meanwhile."""

    def request(sequence, acks=-1):
        records = wire.batch([values[sequence]], producer_id=7, producer_epoch=0, base_sequence=sequence)
        return wire.produce_request(TP.topic, records, acks=acks)

    def produce(sequence):
        def attempt(client):
            answer = client.ask(site.leader(client), request(sequence), 9).responses[0].partition_responses[0]
            return None if answer.error_code else True

        site.run(attempt)
        site.values.append(values[sequence])

    values = [b"acknowledged", b"also acknowledged", b"repeated", bytes(500)]
    _start_syncing(site, 4, 1, 2, 3)
    site.create_topic(min_insync_replicas=2)
    for sequence in (0, 1):
        produce(sequence)
    site.cluster.runtime.run_for(500)
    site.cluster.brokers[2].kill()
    with pytest.MonkeyPatch.context() as patch:  # the leader's disk is behind, and only the new names reach it
        directory, segment = site.log(1).local.log_dir, site.log(1).active_segment
        patch.setattr(directory, "submit", lambda *_: False)
        size = segment.size
        site.ask(1, request(2, acks=1), 9)
        site.wait(lambda: site.log(3).local.synced.message_offset == 3)
        site.cluster.brokers[3].kill()
        site.ask(1, request(3, acks=1), 9)
        assert site.log(1).active_segment.base_offset == 3
        site.kill(4, 1, 2, 3)
    with site.disk() as (_, log):
        name = Path(segment.path).name
        log.names[name] = File(log.names[name].durable[:size])
        log.names |= {each: File() for each in log.names if each.startswith(f"{3:020}")}
    site.start(4, 1, 2)
    site.wait(lambda: site.state.leader > 0)
    for sequence in (2, 3):
        produce(sequence)
    site.start(3)
    site.check_whole(1, 2, 3)

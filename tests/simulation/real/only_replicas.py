"""Scripts in which broker 1 has the partition's only replica, and its files change after a crash."""

from __future__ import annotations

from odradek.log.journal.layout import JOURNAL_FILE
from odradek.log.journal.link import LINK_FILE
from odradek.log.partition.damage import damage_of
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.brokers import JOURNAL_EMPTYING_MS, SYNCS
from tests.simulation.real.files import File
from tests.simulation.real.lost_data import script
from tests.simulation.real.scripted_site import TP

SEGMENT = f"{0:020d}.log"
RECORDS = 20


def _write_and_kill(site, *, empties_journal=False, **config):
    site.cluster.config = site.cluster.config | {SYNCS: "true"}
    site.start(4, 1)
    site.create_topic(replicas=[1], segment_bytes=1 << 20, min_insync_replicas=1, **config)
    site.produce(RECORDS)
    if empties_journal:
        site.cluster.runtime.run_for(JOURNAL_EMPTYING_MS + 500)
    site.kill(1)


def _continues_at(site, offset):
    site.produce(2)
    if (found := site.log(1).log_end_offset - 2) != offset:
        raise InvariantBroken(Invariant.DURABILITY, f"the log continues at {found}, and not at {offset}")


@script
def a_bit_that_flips_before_a_crash_costs_one_batch(site):
    _write_and_kill(site, empties_journal=True)
    with site.disk() as (_, log):
        content = bytearray(log.names[SEGMENT].durable)
        content[len(content) // 2 - 10] ^= 1
        log.names[SEGMENT] = File(bytes(content))
    site.start(1)
    _continues_at(site, RECORDS)
    assert [each.last_offset - each.first_offset for each in damage_of(site.log(1))] == [1]


def _halve_segment(log_dir, log):
    log.names[SEGMENT] = File(log.names[SEGMENT].durable[: len(log.names[SEGMENT].durable) // 2])


def _lose_segment(log_dir, log):
    del log.names[SEGMENT]


def _lose_directory(log_dir, log):
    del log_dir.names[str(TP)]


def _lose_journal(log_dir, log):
    del log_dir.names[JOURNAL_FILE]


def _stays_offline(site):
    """Through two starts, of which the first ends with a loss of power."""
    for is_last in (False, True):
        site.start(1)
        if site.cluster.runtime.run(site.cluster.brokers[1].server.replica_manager.partitions.leaders, 2_000):
            raise InvariantBroken(Invariant.CLEAN_ELECTION, "an only replica leads without all its records")
        assert site.lacks_only_copy(1)
        if not is_last:
            site.kill(1)
            site.cluster.disk.lose(site.cluster.brokers[1].directory)


def _harm(site, harm, **config):
    """Returns the name of the log directory, and its files as they were."""
    _write_and_kill(site, **config)
    disk = site.cluster.disk.copy(site.cluster.brokers[1].directory)
    with site.disk() as (log_dir, log):
        harm(log_dir, log)
    return next((name, each) for name, each in disk.names.items() if str(TP) in each.names)


def _put_back(site, log_dir, name, node):
    site.stop(1)
    disk = site.cluster.disk.copy(site.cluster.brokers[1].directory)
    disk.names[log_dir].names[name] = node
    site.cluster.disk.put(site.cluster.brokers[1].directory, disk)


@script
def a_shortened_only_replica_is_given_up(site):
    _harm(site, _halve_segment, empties_journal=True)
    _stays_offline(site)
    site.give_up_missing(1)
    _continues_at(site, RECORDS)
    site.kill(1)
    site.cluster.disk.lose(site.cluster.brokers[1].directory)
    site.start(1)
    _continues_at(site, RECORDS + 2)


@script
def an_only_replica_without_its_segments_is_given_up(site):
    _harm(site, _lose_segment)
    _stays_offline(site)
    site.give_up_missing(1)
    _continues_at(site, RECORDS)


@script
def an_unclean_election_starts_a_shortened_only_replica(site):
    _harm(site, _halve_segment, empties_journal=True)
    _stays_offline(site)
    assert site.elect(1) == 0
    _continues_at(site, RECORDS)


@script
def a_shortened_only_replica_starts_if_unclean_elections_are_enabled(site):
    _harm(site, _halve_segment, empties_journal=True, unclean_leader_election_enable="true")
    site.start(1)
    _continues_at(site, RECORDS)


@script
def an_only_replica_waits_for_its_journal(site):
    name, log_dir = _harm(site, _lose_journal)
    _stays_offline(site)
    _put_back(site, name, JOURNAL_FILE, log_dir.names[JOURNAL_FILE])
    site.start(1)
    site.check_whole(1)


@script
def an_earlier_copy_does_not_replace_a_missing_only_replica(site):
    """Only the high watermark tells how far the log had reached."""
    name, log_dir = _harm(site, _lose_directory, empties_journal=True)
    _stays_offline(site)
    earlier = log_dir.names[str(TP)].copy()
    _halve_segment(log_dir, earlier)
    del earlier.names[LINK_FILE]
    _put_back(site, name, str(TP), earlier)
    _stays_offline(site)
    _put_back(site, name, str(TP), log_dir.names[str(TP)])
    site.start(1)
    site.check_whole(1)

"""Scripts for compaction beside an absent replica, and for repairs. A script raises `InvariantBroken`."""

from __future__ import annotations

from odradek.log.records.record import iter_records
from odradek.network.protocol._replica_tags import MARK, HeldBack, carried
from odradek.network.protocol.messages.describe_log_dirs import DescribeLogDirsRequest
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.ledger import BROKERS, TABLE, ledger
from tests.support.batches import iter_batches

SCRIPTS = {}


def script(function):
    SCRIPTS[function.__name__] = function
    return function


def play(name, seed, directory):
    with ledger(seed, directory) as site:
        SCRIPTS[name](site)


# -- compaction --------------------------------------------------------------------------------------------------------


def _begin_with_keys_that_will_go(site):
    site.begin()
    site.send(0, TABLE, (b"deleted", b"old"))
    site.end(0)
    site.send(1, TABLE, (b"aborted", b"never"))


def _remove_the_keys(site):
    site.end(1, commit=False)
    site.send(1, TABLE, (b"deleted", None))
    site.end(1)
    site.compact()


def _stored_keys(site, number):
    data = b"".join(each.records.range(0, each.size).read() for each in site.log(number, TABLE).segments)
    return {bytes(each.key) for batch in iter_batches(memoryview(data)) for each in iter_records(batch)}


def _held_back(site, number):
    response = site.ask(number, DescribeLogDirsRequest(topics=[], unknown_tags=MARK), 4)
    return {each.topic: each.absent for each in carried(response, HeldBack).partitions}


@script
def compaction_waits_for_an_absent_replica(site):
    _begin_with_keys_that_will_go(site)
    site.stop(3)
    _remove_the_keys(site)
    held = [_held_back(site, number) for number in (1, 2)]
    site.stop(1)  # so the next leader has compacted as a follower
    site.start(3, 1)
    site.wait_in_sync()
    site.check_reads(3)
    assert [each[TABLE.topic] for each in held] == [[3], [3]]
    assert _held_back(site, 2) == {}
    site.compact()
    assert not any({b"deleted", b"aborted"} & _stored_keys(site, number) for number in BROKERS)


@script
def a_tombstone_stays_while_another_replica_has_the_deleted_value(site):
    _begin_with_keys_that_will_go(site)
    site.cluster.brokers[3].server.log_manager.cleaner.manager.abort_and_pause(TABLE)
    _remove_the_keys(site)
    if b"deleted" not in _stored_keys(site, 1):
        raise InvariantBroken(Invariant.COMPACTION, "a repair from broker 3 could revive the key")

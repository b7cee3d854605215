"""Scripts in which broker 1 has the partition's only replica, and its files change after a crash."""

from __future__ import annotations

from odradek.log.partition.damage import damage_of
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.brokers import JOURNAL_EMPTYING_MS, SYNCS
from tests.simulation.real.files import File
from tests.simulation.real.lost_data import script

SEGMENT = f"{0:020d}.log"
RECORDS = 20


def _write_and_kill(site, *, empties_journal=False, **config):
    site.cluster.config = site.cluster.config | {SYNCS: "true"}
    site.start(4, 1)
    site.create_topic(replicas=[1], segment_bytes=1 << 20, min_insync_replicas=1, **config)
    site.produce(RECORDS)
    if empties_journal:
        site.cluster.runtime.run_for(JOURNAL_EMPTYING_MS)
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

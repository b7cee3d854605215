"""Scripted elections on whole brokers whose disks lose nothing: what each waits for, and for how long.

The partition is on brokers 1, 2 and 3. A script raises `InvariantBroken`.
"""

from __future__ import annotations

from itertools import permutations
from pathlib import Path

from odradek.broker.server import broker_server
from odradek.controller.elections.eligibility import BRIEF_WAIT_MS
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.registrations import REGISTRATIONS
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.files import File
from tests.simulation.real.lost_data import SCRIPTS, script
from tests.simulation.real.scripted_site import CONFIG, TP
from tests.simulation.tiered.backups import restore_znodes, znodes_of
from tests.support import wire

WAIT_MS = 16_000


def _take_alone(site, count=6, acks=1):
    values = [b"%d" % (len(site.values) + at) for at in range(count)]
    request = wire.produce_request(TP.topic, wire.batch(values), acks=acks)
    assert not site.ask(site.state.leader, request, 9).responses[0].partition_responses[0].error_code
    site.values += values
    return values


def _last_leader_is_ahead(site, **config):
    site.cluster.config = CONFIG | {"odradek.election.wait.ms": str(WAIT_MS)}
    site.begin(10, **config)
    site.stop(3, 2)
    return _take_alone(site)


def _stays_without_leader(site, ms, why):
    if site.cluster.runtime.run(lambda: site.state.leader != -1, ms):
        raise InvariantBroken(Invariant.CLEAN_ELECTION, why)


def _leads_within(site, broker, ms):
    if not site.cluster.runtime.run(lambda: site.state.leader == broker, ms):
        raise InvariantBroken(Invariant.GOOD_REPLICAS_LEAD, f"after {ms} ms, {TP} is {site.state}")


def _set_aside(site):
    return [value for number in (1, 2, 3) for value in site.stored(number, "*.salvaged")]


def _markers(site):
    return list(Path(site.cluster.brokers[1].directory).glob(f"*/{TP}/unreplicated-records"))


# -- records that only the last leader has -----------------------------------------------------------------------------


@script
def the_election_waits_for_a_last_leader_that_is_ahead(site):
    _last_leader_is_ahead(site)
    site.stop(1, 4)
    site.start(3, 2)
    _stays_without_leader(site, 2_000, "the last leader has acknowledged more")
    standing = site.standing(2)
    assert (standing.awaited, standing.ahead, standing.fallback) == ([1], [1], 2)
    assert standing.until_ms > 0
    site.start(1)
    site.check_whole(1, 2, 3)
    assert _set_aside(site) == []
    site.wait(lambda: not _markers(site))


@script
def retention_before_the_registration_is_no_loss(site):
    site.cluster.config = CONFIG | {"log.retention.check.interval.ms": "600000"}
    site.begin()
    site.cluster.runtime.run_for(1_000)  # past the first check
    site.delete_records(30)
    site.stop(3, 2, 1)
    register, size = broker_server.register, site.log(1).size
    site.patch(broker_server, "register", lambda *arguments: site.cluster.runtime.sleep(1_000) or register(*arguments))
    site.start(1)
    assert site.log(1).size < size
    _leads_within(site, 1, 2_000)


@script
def a_kill_does_not_bring_back_a_loss_that_is_over(site):
    site.cluster.config = CONFIG | {"replica.high.watermark.checkpoint.interval.ms": "600000"}
    site.begin(10, min_insync_replicas=1)
    site.stop(1)
    site.wipe(1)
    site.start(1)
    site.settle(1, 2, 3)
    site.kill(1, 2, 3, 4)
    site.start(1)
    _leads_within(site, 1, BRIEF_WAIT_MS + 2_000)


@script
def the_wait_for_the_last_leader_ends_on_time_under_another_controller(site):
    alone = _last_leader_is_ahead(site)
    site.stop(1)
    site.cluster.runtime.run_for(WAIT_MS)  # no other replica could lead yet
    site.start(2)
    _stays_without_leader(site, WAIT_MS // 2, "the wait began before a replica could lead")
    site.stop(4)
    _stays_without_leader(site, WAIT_MS // 4, "the next controller does not wait")
    _leads_within(site, 2, WAIT_MS // 4 + 500)
    del site.values[-len(alone) :]
    site.start(1)
    site.check_whole(1, 2)
    site.check_set_aside(alone, 1)


@script
def unclean_elections_do_not_wait_for_the_last_leader(site):
    alone = _last_leader_is_ahead(site, unclean_leader_election_enable="true")
    site.stop(1)
    site.start(2)
    _leads_within(site, 2, 1_000)
    site.start(1)
    site.settle(1, 2)
    site.check_set_aside(alone, 1)


@script
def an_operator_ends_the_wait_for_the_last_leader(site):
    _last_leader_is_ahead(site)
    site.stop(1)
    site.start(3, 2)
    site.wait(lambda: site.standing().fallback == 2)
    assert site.elect(1) == 0
    assert site.state.leader == 2


@script
def what_a_killed_leader_took_alone_is_set_aside(site):
    alone = _last_leader_is_ahead(site)
    site.kill(1)
    site.start(2)
    _leads_within(site, 2, 1_000)
    site.start(1)
    site.settle(1, 2)
    site.check_set_aside(alone, 1)


@script
def a_killed_leader_that_is_back_in_time_keeps_what_it_took_alone(site):
    _last_leader_is_ahead(site)
    site.kill(1)
    site.start(1, 2)
    site.check_whole(1, 2)


@script
def records_that_were_never_acknowledged_delay_no_election_and_are_not_kept(site):
    site.begin(10)
    site.stop(3)
    site.cluster.cut("broker-2", "broker-1")
    site.cluster.runtime.run_for(300)
    request = wire.produce_request(TP.topic, wire.batch([b"timed out"]))
    request.timeout_ms = 100
    assert site.ask(1, request, 9).responses[0].partition_responses[0].error_code
    site.stop(2, 1)
    site.cluster.heal()
    site.start(2)
    _leads_within(site, 2, 1_000)
    site.start(1)
    site.check_whole(1, 2)
    assert _set_aside(site) == []


@script
def a_replica_with_all_that_the_last_leader_acknowledged_leads_at_once(site):
    site.begin(10, min_insync_replicas=3)
    site.stop(3)
    _take_alone(site)
    site.wait(lambda: site.log(2).log_end_offset == len(site.values))
    site.stop(2, 1)
    site.start(2)
    _leads_within(site, 2, 1_000)


@script
def the_election_waits_for_a_leader_that_has_handed_over_or_restarted(site):
    site.begin(10, min_insync_replicas=3)
    site.stop(3)
    _take_alone(site)
    site.wait(lambda: site.log(2).log_end_offset == len(site.values))
    site.stop(1, 2)
    site.start(1)
    _leads_within(site, 1, 1_000)
    site.stop(1)
    site.start(3)
    _stays_without_leader(site, 2_000, "broker 1 has acknowledged more")
    site.start(2)
    _leads_within(site, 2, 1_000)


# -- no wait without a gain --------------------------------------------------------------------------------------------


@script
def a_replica_that_never_returns_delays_the_other_briefly_under_weak_settings(site):
    site.begin(10, min_insync_replicas=1)
    site.stop(3)
    site.kill(4, 1, 2)
    site.start(2)
    site.wait(lambda: site.state.leader != 1)
    _stays_without_leader(site, BRIEF_WAIT_MS - 2_000, "the other replica had no time to return")
    _leads_within(site, 2, 3_000)
    site.check_whole(2)


def _silence(site, number):
    """Its broker stays registered, and the controller cannot reach it."""
    site.cluster.cut("broker-4", f"broker-{number}")


@script
def a_silent_replica_delays_the_last_leader_briefly_under_weak_settings(site):
    site.begin(10, min_insync_replicas=1)
    site.stop(3, 2)
    site.kill(1)
    _silence(site, 2)
    site.cluster.brokers[2].start()
    site.cluster.runtime.run_for(1_000)
    site.start(1)
    _leads_within(site, 1, BRIEF_WAIT_MS + 1_000)


@script
def a_silent_replica_that_cannot_lead_delays_nobody(site):
    site.begin(10)
    site.stop(3, 2)
    site.kill(1)
    with site.disk(2) as (log_dir, _):
        del log_dir.names[".odradek_cleanshutdown"]
    _silence(site, 3)
    site.cluster.brokers[3].start()
    site.start(1, 2)
    _leads_within(site, 1, 1_000)


# -- a restored ZooKeeper ----------------------------------------------------------------------------------------------


def _is_restored_after_leaders_changed(site, order, end, **config):
    """Broker 1 has the log of the backup's time; brokers 2 and 3 have led since."""
    site.begin(4, **config)
    backup = znodes_of(site.cluster)
    site.stop(1)
    for number in (2, 3, 2):
        site.stop(number)
        site.start(number)
        site.wait(lambda: len(site.state.isr) == 2)
        site.produce(2)
    latest = site.state.leader_epoch
    end(site, 2, 3, 4)
    restore_znodes(site.cluster, backup)
    for number in order:
        site.start(number)
        site.cluster.runtime.run_for(1_000)
        if site.state.leader > 0:
            assert site.state.leader_epoch > latest
            if site.log(site.state.leader).log_end_offset < len(site.values):
                raise InvariantBroken(Invariant.CLEAN_ELECTION, f"{site.state} lacks committed records")
    site.produce(2)
    site.check_whole(1, 2, 3)
    assert _set_aside(site) == []


def _add_restores():
    cases = zip(
        permutations((1, 2, 3)), ("stop", "stop", "stop", "kill", "kill", "kill"), (1, 2, 2, 1, 2, 1), strict=True
    )
    for order, end, min_isr in (*cases, ((1, 2, 3), "kill", 2)):

        def restore(site, order=order, end=end, min_isr=min_isr):
            _is_restored_after_leaders_changed(site, order, getattr(type(site), end), min_insync_replicas=min_isr)

        SCRIPTS[f"a_restore_after_a_{end}_with_min_isr_{min_isr}_in_order_{''.join(map(str, order))}"] = restore


_add_restores()


@script
def a_kill_after_the_restore_of_a_backup_without_registrations_is_no_restore(site):
    site.begin(4)
    backup = {path: data for path, data in znodes_of(site.cluster).items() if not path.startswith(REGISTRATIONS)}
    site.stop(1, 2, 3, 4)
    restore_znodes(site.cluster, backup)
    site.start(3, 4, 1, 2)
    site.settle(1, 2, 3)
    before = site.state.leader_epoch
    site.kill(3)
    site.start(3)
    site.settle(1, 2, 3)
    assert site.state.leader_epoch < before + 10


@script
def one_changed_epoch_in_a_header_is_no_restore(site):
    site.begin(4)
    site.kill(3)
    with site.disk(3) as (_, log):
        name = f"{0:020d}.log"
        content = bytearray(log.names[name].content)
        content[len(content) // 2 + 13] ^= 1
        log.names[name] = File(bytes(content))
    before = site.cluster.zookeeper.nodes[paths.CONTROLLER_EPOCH].data
    site.start(3)
    site.settle(1, 2, 3)
    assert (site.cluster.zookeeper.nodes[paths.CONTROLLER_EPOCH].data, site.state.leader) == (before, 1)
    assert site.state.leader_epoch < 10


@script
def logs_that_all_adopt_the_id_of_a_new_topic_are_served(site):
    """As when an operator has rebuilt a lost ZooKeeper by hand."""
    site.begin(4)
    created = znodes_of(site.cluster)
    for number in (3, 1, 2):
        site.stop(number)
        site.start(number)
        site.settle(1, 2, 3)
    site.produce(4)
    site.stop(1)
    site.produce(4)
    site.stop(2, 3, 4)
    restore_znodes(site.cluster, {path: data for path, data in created.items() if not path.startswith(REGISTRATIONS)})
    for number in (1, 2, 3):
        with site.disk(number) as (_, log):
            del log.names["partition.metadata"]
    site.cluster.start()
    site.wait(lambda: site.state.leader > 1 and site.state.leader_epoch > 1_000)
    site.check_whole(1, 2, 3)

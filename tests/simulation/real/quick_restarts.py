"""Scripts in which killed brokers start again while their sessions are still open."""

from odradek.broker.server import broker_server
from tests.simulation.real.brokers import CRASH_LOOP_MS, SESSION_MS
from tests.simulation.real.lost_data import script
from tests.simulation.real.sessions import ZOOKEEPER


def _restart(site, *numbers):
    """Returns the milliseconds until all of them serve."""
    began_ms, brokers = site.cluster.runtime.now_ms(), [site.cluster.brokers[each] for each in numbers]
    for broker in brokers:
        broker.kill()
        broker.start()
    site.wait(lambda: all(each.serving for each in brokers))
    return site.cluster.runtime.now_ms() - began_ms


@script
def all_brokers_restart_at_once(site):
    site.begin()
    site.cluster.runtime.run_for(SESSION_MS)  # the notes must have been renewed
    assert _restart(site, 1, 2, 3, 4) < SESSION_MS / 2
    site.settle(1, 2, 3)
    site.produce(4)
    site.check_whole(1, 2, 3)


@script
def a_crash_loop_frees_the_partitions_but_registers_late(site):
    site.begin()
    assert _restart(site, 1) < SESSION_MS / 2
    for _ in range(2):
        site.wait(lambda: 1 in site.state.isr)
        broker, runtime = site.cluster.brokers[1], site.cluster.runtime
        broker.kill()
        broker.start()
        runtime.run_for(SESSION_MS / 2)
        assert 1 not in site.state.isr
        runtime.run_for(SESSION_MS / 2)
        assert "/brokers/ids/1" not in site.cluster.zookeeper.nodes
    runtime.run_for(CRASH_LOOP_MS)
    assert _restart(site, 1) < SESSION_MS / 2
    site.check_whole(1, 2, 3)


@script
def a_start_that_keeps_failing_after_the_registration_is_a_crash_loop(site):
    site.start(4)
    broker, failed_ms = site.cluster.brokers[1], []

    def fail(*_):
        failed_ms.append(site.cluster.runtime.now_ms())
        raise OSError("no coordinators")

    site.patch(broker_server, "start_coordinators", fail)
    for _ in range(3):
        broker.start()
        site.wait(lambda: not broker.up)
    assert failed_ms[1] - failed_ms[0] < SESSION_MS <= failed_ms[2] - failed_ms[1]


def _restore_without_the_mark(site, first, how="killed", **config):
    """In the backup, broker 1 leads and all sessions are open. It lacks the later records."""
    site.begin(4, **config)
    cluster, backup = site.cluster, site.cluster.zookeeper.copy()
    if how == "cut off":
        cluster.cut("broker-1", ZOOKEEPER)
    elif how == "reaped":
        site.kill(1)
    else:
        cluster.brokers[1].kill()
    site.wait(lambda: site.state.leader == 2)
    site.produce(4)
    site.kill(*(number for number, each in cluster.brokers.items() if each.up))
    cluster.heal()
    cluster.zookeeper, revived = backup, backup.session_ids
    cluster.runtime.after(SESSION_MS, lambda: [backup.expire(each) for each in revived])
    for number in first:
        cluster.brokers[number].start()
    cluster.runtime.run_for(SESSION_MS / 2)
    assert cluster.brokers[1].serving == (how == "reaped")  # only then is its crash recent
    for number in sorted(cluster.brokers.keys() - first):
        cluster.brokers[number].start()
    cluster.runtime.run_for(SESSION_MS / 2)
    site.wait(lambda: site.state.leader > 0 and cluster.brokers[site.state.leader].serving)
    site.produce(2)
    site.wait(lambda: all(each.serving for each in cluster.brokers.values()))
    site.check_whole(1, 2, 3)


@script
def a_stale_broker_gets_no_head_start_in_a_restored_zookeeper(site):
    _restore_without_the_mark(site, (1, 4), unclean_leader_election_enable="true")


@script
def a_broker_that_was_cut_off_gets_no_head_start_in_a_restored_zookeeper(site):
    _restore_without_the_mark(site, (1, 4), "cut off", unclean_leader_election_enable="true")


@script
def a_stale_broker_ends_its_session_in_a_restored_zookeeper_first(site):
    _restore_without_the_mark(site, (1, 4), "reaped", min_insync_replicas=1)


@script
def a_newer_broker_ends_its_session_in_a_restored_zookeeper_first(site):
    _restore_without_the_mark(site, (2, 4), min_insync_replicas=1)

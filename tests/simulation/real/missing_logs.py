"""Scripts in which no replica has the partition's log, either because the disks are away or because it is new."""

from __future__ import annotations

from odradek.controller.channel.request_batch import Outbox
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.restore_mark import try_mark
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.files import File
from tests.simulation.real.scripted_site import TP
from tests.simulation.zookeeper import ModelSession

SCRIPTS = {}


def script(steps):
    SCRIPTS[steps.__name__] = steps
    return steps


def _unmount(site, *numbers):
    """Returns the disks of these stopped brokers."""
    disks = {number: site.cluster.disk.copy(site.cluster.brokers[number].directory) for number in numbers}
    for number in numbers:
        site.wipe(number)
    return disks


def _mount(site, disks):
    site.stop(*disks)
    for number, disk in disks.items():
        site.cluster.disk.put(site.cluster.brokers[number].directory, disk)
    site.start(*disks)


def _stays_offline(site, *numbers):
    def is_led():
        return any(site.cluster.brokers[each].server.replica_manager.partitions.leaders() for each in numbers)

    if site.cluster.runtime.run(is_led, 2_000):
        raise InvariantBroken(Invariant.CLEAN_ELECTION, "a replica leads while the complete log is missing")
    assert any(map(site.lacks_only_copy, numbers))


def _start_unmounted(site, end=lambda site: site.stop(1, 2, 3), **config):
    site.begin(10, **config)
    end(site)
    disks = _unmount(site, 1, 2, 3)
    site.start(1, 2, 3)
    return disks


def _starts_empty(site, *numbers):
    site.values = []
    site.produce(2)
    site.check_whole(*numbers)


@script
def three_unmounted_disks_return(site):
    disks = _start_unmounted(site)
    _stays_offline(site, 1, 2, 3)
    site.kill(4, 1, 2, 3)
    site.start(3, 2, 1, 4)
    _stays_offline(site, 1, 2, 3)
    _mount(site, disks)
    site.check_whole(1, 2, 3)


@script
def three_lost_disks_are_given_up(site):
    _start_unmounted(site, lambda site: site.kill(1, 2, 3))
    _stays_offline(site, 1, 2, 3)
    site.give_up_missing(1, 2, 3)
    _starts_empty(site, 1, 2, 3)


@script
def an_operators_unclean_election_starts_them_empty(site):
    _start_unmounted(site)
    _stays_offline(site, 1, 2, 3)
    assert site.elect(1) == 0
    _starts_empty(site, 1, 2, 3)


@script
def unclean_elections_start_them_empty(site):
    _start_unmounted(site, unclean_leader_election_enable="true")
    _starts_empty(site, 1, 2, 3)


@script
def enabling_unclean_elections_starts_them_empty(site):
    _start_unmounted(site)
    _stays_offline(site, 1, 2, 3)
    site.configure("unclean.leader.election.enable", "true")
    _starts_empty(site, 1, 2, 3)


@script
def nothing_is_given_up_while_a_replica_is_awaited(site):
    site.begin(10)
    site.stop(2, 3, 1)
    _unmount(site, 2, 3)
    site.start(2, 3)
    site.wait(lambda: site.standing().awaited == [1])
    assert not any(map(site.lacks_only_copy, (2, 3)))
    site.start(1)
    site.check_whole(1, 2, 3)


@script
def a_replica_that_has_not_caught_up_since_its_loss_does_not_stand_in(site):
    site.begin(10)
    site.stop(3)
    with site.disk(3) as (_, log):
        name = f"{0:020d}.log"
        log.names[name] = File(log.names[name].durable[:200])
    site.stop(1, 2)
    disks = _unmount(site, 1, 2)
    site.start(1, 2, 3)
    _stays_offline(site, 1, 2, 3)
    _mount(site, disks)
    site.check_whole(1, 2, 3)


def _start_with_a_stale_replica(site, **config):
    """Broker 3 has half of the records, and the others start on unmounted disks."""
    site.begin(10, **config)
    site.stop(3)
    site.produce(10)
    site.stop(1, 2)
    disks = _unmount(site, 1, 2)
    site.start(1, 2, 3)
    return disks


def _keeps_the_first_half(site):
    del site.values[10:]
    site.produce(2)
    site.check_whole(1, 2, 3)


@script
def a_replica_that_was_out_of_sync_does_not_stand_in(site):
    disks = _start_with_a_stale_replica(site)
    _stays_offline(site, 1, 2, 3)
    _mount(site, {2: disks[2]})
    site.check_whole(1, 2, 3)


@script
def it_leads_once_the_missing_logs_are_given_up(site):
    _start_with_a_stale_replica(site)
    _stays_offline(site, 1, 2, 3)
    site.give_up_missing(1, 2)
    _keeps_the_first_half(site)


@script
def it_leads_after_an_operators_unclean_election(site):
    _start_with_a_stale_replica(site)
    _stays_offline(site, 1, 2, 3)
    assert site.elect(1) == 0
    _keeps_the_first_half(site)


@script
def it_leads_if_unclean_elections_are_enabled(site):
    _start_with_a_stale_replica(site, unclean_leader_election_enable="true")
    _keeps_the_first_half(site)


@script
def a_candidate_with_a_part_of_its_log_does_not_stand_in(site):
    site.begin(10, replicas=(1, 2), min_insync_replicas=2)
    site.stop(1, 2)
    with site.disk(2) as (_, log):
        name = f"{0:020d}.log"
        log.names[name] = File(log.names[name].durable[:200])
    disks = _unmount(site, 1)
    site.start(1, 2)
    _stays_offline(site, 1, 2)
    _mount(site, disks)
    site.check_whole(1, 2)


@script
def only_the_hidden_files_are_left(site):
    """As after `rm -r` with a wildcard."""
    site.begin(2)
    site.kill(1, 2, 3)
    for number in (1, 2, 3):
        with site.disk(number) as (log_dir, _):
            log_dir.names = {name: node for name, node in log_dir.names.items() if name.startswith(".")}
    site.start(1, 2, 3)
    _stays_offline(site, 1, 2, 3)


@script
def the_second_replica_has_never_run(site):
    site.start(4, 1)
    site.create_topic(replicas=(1, 2), min_insync_replicas=1)
    site.produce(10)
    site.stop(1)
    disks = _unmount(site, 1)
    site.start(1)
    _stays_offline(site, 1)
    site.start(2)
    _stays_offline(site, 1, 2)
    _mount(site, disks)
    site.check_whole(1, 2)


@script
def two_return_together_and_the_third_has_never_run(site):
    site.start(4, 1, 2)
    site.create_topic()
    site.produce(10)
    site.cluster.runtime.pause(site.cluster.brokers[4].process)
    site.kill(1, 2)
    disks = _unmount(site, 1, 2)
    site.start(1, 2)
    site.kill(4)
    _stays_offline(site, 1, 2)
    _mount(site, disks)
    site.check_whole(1, 2)


@script
def the_last_in_sync_replica_is_unmounted_under_a_controller_that_takes_no_reports(site):
    site.ignore_reports()
    site.begin(10)
    site.stop(2, 3, 1)
    disks = _unmount(site, 1)
    site.start(1, 2, 3)
    _stays_offline(site, 1, 2, 3)
    _mount(site, disks)
    site.check_whole(1, 2, 3)


def _add_restore(replicas, end, is_marked):
    def restore(site):
        site.begin(10, replicas=replicas)
        backup = site.cluster.zookeeper.copy()
        site.move(3)
        site.cluster.runtime.run_for(6_000)  # until the checkpoints no longer list the partition
        getattr(site, end)(1, 2, 3, 4)
        site.restore_at_once(backup)
        assert not is_marked or try_mark(ZkClient(ModelSession(backup)))
        site.start(4, 1, 2, 3)
        _stays_offline(site, *replicas)

    SCRIPTS[f"a_restore_{'with' if is_marked else 'without'}_a_mark_returns_to_{len(replicas)}_after_a_{end}"] = restore


_add_restore((1, 2), "stop", is_marked=True)
_add_restore((1, 2), "kill", is_marked=False)
_add_restore((1,), "kill", is_marked=True)


def _create_and_die(site, replicas, running):
    """The controller has written the state, and all die before it has told anybody. They then start again."""
    send, is_held = Outbox.send, [True]
    site.patch(Outbox, "send", lambda *arguments: None if is_held else send(*arguments))
    ZkClient(ModelSession(site.cluster.zookeeper)).create_topic(TP.topic, None, {0: replicas})
    site.wait(lambda: paths.partition_state(TP) in site.cluster.zookeeper.nodes)
    site.kill(*running)
    is_held.clear()
    site.cluster.config = site.cluster.config | {"min.insync.replicas": "1"}
    site.start(*running)
    if not site.cluster.runtime.run(lambda: site.state.leader > 0 and site.log(site.state.leader), 1_000):
        raise InvariantBroken(Invariant.GOOD_REPLICAS_LEAD, f"the new partition is {site.state}")


def _add_creation(replicas, running):
    def create(site):
        site.start(1, 2, 3)
        site.stop(*{1, 2, 3}.difference(running))
        _create_and_die(site, replicas, running)
        _starts_empty(site, *running)

    SCRIPTS[f"a_creation_of_{len(replicas)}_replicas_outlasts_the_death_of_{len(running)}_brokers"] = create


@script
def a_creation_outlasts_the_death_of_a_broker_that_has_registered_again(site):
    """No controller has told broker 1 of any partition since its session expired."""
    site.start(4, 1)
    nodes, path = site.cluster.zookeeper.nodes, paths.broker_id(1)
    before = nodes[path]
    site.cluster.zookeeper.expire(site.cluster.brokers[1].session.session_id)
    site.wait(lambda: nodes.get(path) not in (None, before))
    site.cluster.runtime.run_for(100)
    _create_and_die(site, (1,), (4, 1))
    _starts_empty(site, 1)


def _add_recreation(replicas):
    def recreate(site):
        """The checkpoints and the record of the run still list the deleted topic's log."""
        site.start(4, 1, 2, 3)
        site.create_topic(replicas=replicas)
        site.cluster.runtime.run_for(1_000)
        site.ask(4, DeleteTopicsRequest(topic_names=[TP.topic], timeout_ms=1_000), 3)
        site.wait(lambda: paths.topic(TP.topic) not in site.cluster.zookeeper.nodes)
        _create_and_die(site, replicas, (4, 1, 2, 3))
        _starts_empty(site, *replicas)

    SCRIPTS[f"a_recreation_of_{len(replicas)}_replicas_outlasts_the_death_of_their_brokers"] = recreate


_add_recreation((1,))
_add_recreation((1, 2, 3))
_add_creation((1, 2, 3), (1, 2, 3))
_add_creation((1, 2), (1,))

"""Scripts for topics that are created without a replication factor while brokers are missing.

Broker 4 is the controller, and has replicas too.
"""

from __future__ import annotations

from odradek.broker.api import update_metadata
from odradek.broker.replication.leader import isr_changes
from odradek.controller.partitions import widening
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.ops import Delete, SetData
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.controller_notes import YOUNG
from odradek.controller.zk.znodes.payloads import decode_controller, decode_topic
from odradek.controller.zk.znodes.restore_mark import try_mark
from odradek.network.protocol.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from odradek.network.protocol.replica_tags import MARK, Activity
from tests.campaign.tiered.leftovers import reassignment
from tests.simulation.real.scripted_site import CONFIG, TP
from tests.simulation.zookeeper import ModelSession

SCRIPTS = {}


def script(steps):
    def play(site):
        site.cluster.config = CONFIG | dict.fromkeys(("default.replication.factor", "min.insync.replicas"))
        steps(site)

    SCRIPTS[steps.__name__] = play
    return steps


def _controller(site):
    nodes = site.cluster.zookeeper.nodes
    site.wait(lambda: paths.CONTROLLER in nodes)
    site.cluster.runtime.run_for(300)  # until it has taken over
    return decode_controller(nodes[paths.CONTROLLER].data).broker_id


def _fail_over(site):
    site.cluster.zookeeper.apply(0, Delete(paths.CONTROLLER), watch=False)
    _controller(site)


def _fail_over_by_way_of_another_release(site):
    epoch = int(site.cluster.zookeeper.nodes[paths.CONTROLLER_EPOCH].data)
    site.cluster.zookeeper.apply(0, SetData(paths.CONTROLLER_EPOCH, b"%d" % (epoch + 1)), watch=False)
    _fail_over(site)


def _create(site, name=TP.topic, partitions=1, factor=-1, **config):
    configs = [CreatableTopicConfig(name=key.replace("_", "."), value=str(value)) for key, value in config.items()]
    topic = CreatableTopic(name=name, num_partitions=partitions, replication_factor=factor, configs=configs)
    (result,) = site.ask(_controller(site), CreateTopicsRequest(topics=[topic], timeout_ms=2_000), 4).topics
    assert not result.error_code, result


def _delete(site):
    """Returns whether the topic's name is free soon."""
    site.ask(_controller(site), DeleteTopicsRequest(topic_names=[TP.topic], timeout_ms=1_000), 3)
    return site.cluster.runtime.run(lambda: paths.topic(TP.topic) not in site.cluster.zookeeper.nodes, 2_000)


def _assignments(site, name=TP.topic):
    return list(decode_topic(name, site.cluster.zookeeper.nodes[paths.topic(name)].data).assignment.values())


def _replicas(site, name=TP.topic):
    return [set(each.replicas) for each in _assignments(site, name)]


# -- absent brokers ----------------------------------------------------------------------------------------------------


@script
def the_earlier_ids_of_a_lone_broker_get_no_replica(site):
    for number in (1, 2, 3):
        site.start(number)
        _create(site, f"topic-of-{number}")
        assert _replicas(site, f"topic-of-{number}") == [{number}]
        site.stop(number)


def _create_without_broker_2(site):
    site.start(4, 1, 2)
    _create(site, "shared")
    site.kill(2)
    _create(site, partitions=2)
    assert _replicas(site) == [{1, 2, 4}] * 2


@script
def a_topic_is_created_again_while_a_broker_stays_down(site):
    _create_without_broker_2(site)
    for step in (lambda site: None, _fail_over, _fail_over):
        site.produce(2)
        step(site)
        assert _delete(site)
        _create(site)
    site.values = []
    site.produce(2)
    site.start(2)
    site.check_whole(1, 2, 4)


@script
def a_deletion_waits_for_a_replica_that_has_been_back(site):
    _create_without_broker_2(site)
    site.start(2)
    site.settle(1, 2, 4)
    site.kill(2)
    _create(site, "later")
    assert not _delete(site)
    site.start(2)
    site.wait(lambda: paths.topic(TP.topic) not in site.cluster.zookeeper.nodes)
    assert site.log(2) is None


@script
def a_deletion_waits_if_another_release_may_have_told_the_replica(site):
    _create_without_broker_2(site)
    _fail_over_by_way_of_another_release(site)
    assert not _delete(site)


# -- widening ----------------------------------------------------------------------------------------------------------


def _begin_alone(site, **options):
    """The topic `other` shows that the controller does widen, where a script ends that only for the first."""
    site.start(4)
    _create(site, **options)
    _create(site, "other")
    site.produce(4)


def _is_widened(site, *numbers, name=TP.topic):
    def is_done():
        assignments = _assignments(site, name)
        return all(set(each.replicas) == set(numbers) and not each.adding for each in assignments)

    site.wait(is_done)


def _begin_widening(site):
    """Broker 1 starts, and stays outside the ISR until the returned function is called."""
    may_join, is_held = isr_changes._may_join, [True]
    site.patch(isr_changes, "_may_join", lambda *arguments: not is_held and may_join(*arguments))
    site.start(1)
    site.wait(lambda: _assignments(site)[0].adding)
    site.cluster.runtime.run_for(300)
    return is_held.clear


def _keeps(site, *numbers):
    site.cluster.runtime.run_for(3_000)
    assert _replicas(site)[0] == set(numbers)


@script
def a_topic_gets_replicas_as_the_brokers_start(site):
    _begin_alone(site, partitions=3)
    _create(site, "explicit", factor=1)
    site.start(1)
    _is_widened(site, 4, 1)
    _fail_over(site)
    site.start(2)
    _is_widened(site, 4, 1, 2)
    site.start(3)
    _keeps(site, 4, 1, 2)
    assert _replicas(site, "explicit") == [{4}]
    assert not [path for path in site.cluster.zookeeper.nodes if path.startswith(f"{YOUNG}/")]
    site.kill(4)
    site.wipe(4)
    site.start(4)
    site.check_whole(1, 2, 4)


@script
def writes_go_on_while_the_new_replicas_catch_up(site):
    _begin_alone(site, min_insync_replicas=2)
    release = _begin_widening(site)
    site.produce(4)
    assert site.state.isr == (4,)
    release()
    site.check_whole(1, 4)


@script
def a_cancellation_ends_the_widening_for_good(site):
    _begin_alone(site)
    release = _begin_widening(site)
    assert not site.ask(4, reassignment(*TP, None), 0).responses[0].partitions[0].error_code
    release()
    _fail_over(site)
    site.start(2)
    _is_widened(site, 4, 1, 2, name="other")
    _keeps(site, 4)


@script
def a_reassignment_of_one_partition_ends_the_widening_of_its_topic(site):
    _begin_alone(site, partitions=2)
    site.move(4)
    site.start(1)
    _is_widened(site, 4, 1, name="other")
    assert _replicas(site) == [{4}, {4}]


def _add_hindrance(hinder):
    def steps(site):
        _begin_alone(site)
        hinder(site)
        site.start(1, 2)
        _keeps(site, 4)

    steps.__name__ = f"no_topic_is_widened_{hinder.__name__}"
    script(steps)


@_add_hindrance
def after_its_first_hour(site):
    site.patch(widening, "YOUTH_MS", 1_000)
    site.cluster.runtime.run_for(1_000)


@_add_hindrance
def once_it_is_large(site):
    site.patch(widening, "MAX_BYTES", site.log(4).size - 1)


@_add_hindrance
def after_a_decommission(site):
    site.ask(4, AlterPartitionReassignmentsRequest(unknown_tags=MARK), 0)


@_add_hindrance
def after_a_controller_of_another_release(site):
    _fail_over_by_way_of_another_release(site)


@_add_hindrance
def while_its_only_copy_is_missing(site):
    site.stop(4)
    site.wipe(4)
    site.start(4)


@_add_hindrance
def after_a_restore(site):
    backup = site.cluster.zookeeper.copy()
    site.kill(4)
    site.restore_at_once(backup)
    assert try_mark(ZkClient(ModelSession(backup)))
    site.start(4)


@script
def the_widening_waits_for_a_broker_of_an_earlier_release(site):
    _begin_alone(site)
    listed_logs, earlier = update_metadata.listed_logs, [2]
    site.patch(
        update_metadata,
        "listed_logs",
        lambda logs, it: Activity() if logs.broker_id in earlier else listed_logs(logs, it),
    )
    site.start(2, 1)
    _keeps(site, 4)
    site.stop(2)
    earlier.clear()
    site.start(2)
    _is_widened(site, 4, 1, 2)


@script
def a_broker_that_has_the_directory_gets_no_replica(site):
    """ZooKeeper goes back to before the widening, and broker 4 cannot tell."""
    _begin_alone(site)
    backup = site.cluster.zookeeper.copy()
    site.start(1)
    _is_widened(site, 4, 1)
    site.kill(1, 4)
    site.restore_at_once(backup)
    site.start(4, 1, 2)
    _is_widened(site, 4, 2)
    _keeps(site, 4, 2)

"""Scripts for topics that are created without a replication factor while brokers are missing.

Broker 4 is the controller, and has replicas too.
"""

from __future__ import annotations

from odradek.controller.zk.ops import Delete, SetData
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import decode_controller, decode_topic
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from tests.simulation.real.scripted_site import CONFIG, TP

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

"""The guarantees count machines."""

import logging
import re
from collections import Counter

import pytest

from odradek.controller.zk.ops import Delete
from odradek.controller.zk.znodes import paths
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from tests.simulation.commands import simulate
from tests.simulation.machines.site import BROKERS, MachineSite
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.scripted_site import TP
from tests.simulation.restores.run import CONFIG
from tests.simulation.tiered.run import import_tiering

SIBLINGS = [1, 5]


@pytest.fixture
def site(request, tmp_path, caplog):
    import_tiering()
    caplog.set_level(logging.CRITICAL)
    with Cluster(0, tmp_path, BROKERS, CONFIG | getattr(request, "param", {})) as cluster:
        site = MachineSite(cluster, Counter())
        site.install([SIBLINGS, [2], [3]])
        yield site


def begin_move(site):
    """The move cannot end while broker 2 is away."""
    site.stop(2)
    assert site.reassign([5, 2, 3])
    site.wait(lambda: set(site.state.isr) == {1, 5, 3})
    assert site.takes_a_write()


def test_one_machine_acknowledges_nothing(site):
    begin_move(site)
    site.stop(3)
    site.pause(300)
    assert (site.takes_a_write(), site.standing(1).eligible) == (False, [3])
    site.start(2)
    site.wait(lambda: 2 in site.state.isr)
    site.pause(100)
    assert site.takes_a_write()


def test_siblings_in_doubt_wait_for_another_machine(site):
    begin_move(site)
    site.kill(3, *SIBLINGS)
    site.start(*SIBLINGS)
    site.pause(2_000)
    assert (site.state.leader, site.standing(1).awaited) == (-1, [3])
    site.recover()


@pytest.mark.parametrize("site", [{"odradek.replicas.share.machines": "true"}], indirect=True)
def test_brokers_count_where_replicas_may_share_machines(site):
    begin_move(site)
    site.stop(3)
    site.pause(300)
    assert site.takes_a_write()


def test_a_settled_assignment_with_siblings_survives_the_restart_of_its_other_machine(site):
    assert site.reassign([1, 5, 2])
    site.recover()
    site.stop(2)
    site.pause(300)
    assert site.takes_a_write()


def test_crashed_siblings_of_a_settled_assignment_wait_for_the_other_machine(site):
    assert site.reassign([1, 5, 2])
    site.recover()
    site.write(4)
    site.stop(2)
    site.cut_power(SIBLINGS)
    site.start(*SIBLINGS)
    site.pause(2_000)
    assert (site.state.leader, site.standing(1).awaited) == (-1, [2])
    site.recover()


def test_a_topic_is_deleted_although_its_move_lost_the_controller(site):
    """The next controller finds all brokers registered, so no broker's return resumes the deletion."""
    site.cluster.cut("broker-5", "broker-1")
    assert site.reassign([5, 2, 3])
    site.ask(site.controller, DeleteTopicsRequest(topic_names=[TP.topic], timeout_ms=0), 3)
    site.cluster.zookeeper.apply(0, Delete(paths.CONTROLLER), watch=False)
    site.pause(300)
    site.cluster.heal()
    site.wait(lambda: paths.topic(TP.topic) not in site.cluster.zookeeper.nodes)
    assert not any(map(site.segments, site.up))


def test_a_seed_passes():
    assert simulate(__package__, "0").startswith("1 of 1 seeds pass")


@pytest.mark.long
def test_many_seeds_pass_and_reach_every_ingredient():
    reached = set(re.findall(r", ([\w ]+): [1-9]", simulate(__package__, "1", "30")))
    assert reached >= {"moves between siblings", "cancelled moves", "power cuts of siblings in one ISR"}

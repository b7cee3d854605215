"""The simulation fails on locks that are taken against the written order, or in a circle."""

import ast
from pathlib import Path

import pytest

import odradek.broker
from odradek.broker.server.lock_order import LOCK_ORDER, NESTED
from tests.simulation.invariants import InvariantBroken
from tests.simulation.real import threads
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.scripted_site import CONFIG, TP, Site


@pytest.fixture
def site(tmp_path):
    with Cluster(1, tmp_path, 4, CONFIG) as cluster:
        site = Site(cluster, cluster.patch)
        site.begin(records=2)
        yield site


def take(site, outer, inner):
    def both():
        with outer, inner:
            pass

    site.cluster.spawn(site.cluster.brokers[1].process, both, "test")
    site.cluster.runtime.run_for(1)


def test_an_inverted_pair_fails_although_no_thread_has_taken_it_in_order(site):
    partition = site.cluster.brokers[1].server.context.replica_manager.partitions.get(TP)
    stopping = site.cluster.brokers[1].server._stop_lock
    with pytest.raises(InvariantBroken, match=r"LOCK_ORDER: BrokerServer._stop_lock is taken under Partition.lock"):
        take(site, partition.lock, stopping)


def test_locks_that_are_not_listed_fail_when_they_close_a_circle(site):
    first = threads.Lock()
    second = threads.Lock()
    take(site, first, site.log(1).lock)
    take(site, site.log(1).lock, second)
    with pytest.raises(InvariantBroken, match=r"against the order \w+.first, PartitionLog.lock, \w+.second"):
        take(site, second, first)


def test_the_order_names_only_locks_that_exist():
    root, wanted, found = Path(odradek.broker.__file__).resolve().parents[1], {*LOCK_ORDER, *NESTED}, set()
    owners = {name.partition(".")[0] for name in wanted}
    for file in (*root.glob("broker/**/*.py"), *root.glob("log/**/*.py")):
        text = file.read_text()
        tree = ast.parse(text if any(f"class {owner}" in text for owner in owners) else "")
        for owner in (node for node in tree.body if isinstance(node, ast.ClassDef) and node.name in owners):
            for node in ast.walk(owner):
                if (
                    isinstance(node, ast.Assign | ast.AnnAssign)
                    and node.value
                    and "lock" in ast.unparse(node.value).lower()
                ):
                    target = node.targets[-1] if isinstance(node, ast.Assign) else node.target
                    found.add(f"{owner.name}.{ast.unparse(target).removeprefix('self.')}")
    assert wanted <= found

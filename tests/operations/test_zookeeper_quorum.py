"""Three ZooKeeper servers: one lost is not noticed, two lost stop what needs the controller, and one back is enough."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster import Cluster, running_cluster
from tests.support.commands import Done, run
from tests.support.ensemble import Ensemble
from tests.support.polling import eventually
from tests.support.zookeeper import zookeeper_client


@pytest.fixture(scope="module")
def ensemble(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ensemble]:
    with Ensemble(tmp_path_factory.mktemp("quorum")) as made:
        yield made


def odradek(cluster: Cluster, line: str, code: int = 0, stdin: bytes = b"") -> Done:
    done = run(*line.split(), "-b", cluster.bootstrap, stdin=stdin)
    assert done.code == code, done
    assert done.err.count("\n") <= 1, done
    return done


def registrations(ensemble: Ensemble) -> list[int]:
    """When each broker registered; another number after a session that ended."""
    with zookeeper_client(ensemble.connect) as client:
        return [client.get(f"/brokers/ids/{number}")[1].czxid for number in (0, 1)]


def test_a_quorum_is_lost_and_comes_back(ensemble: Ensemble, tmp_path: Path) -> None:
    settings = {"zookeeper.session.timeout.ms": "6000", "default.replication.factor": "2"}
    with running_cluster(["odradek"] * 2, tmp_path, ensemble.connect, settings) as cluster:
        odradek(cluster, "topics create orders")
        cluster.wait_topic("orders", 1)
        before = registrations(ensemble)

        ensemble.kill(0)  # one of three: nothing happens, whichever it was
        odradek(cluster, "produce orders", stdin=b"one away\n")
        odradek(cluster, "topics create others")
        cluster.wait_topic("others", 1)
        assert registrations(ensemble) == before

        ensemble.kill(1)  # two of three: no quorum
        eventually(lambda: ensemble.mode(2) is None)
        odradek(cluster, "produce orders", stdin=b"two away\n")
        odradek(cluster, "get-offsets --topic orders")
        records = odradek(cluster, "consume orders --from-beginning --max 2").out.splitlines()
        assert records == ["one away", "two away"]
        refused = run("topics", "create", "late", "--request-timeout-ms", "5000", "-b", cluster.bootstrap)
        warning, error = refused.err.splitlines()
        assert "its outcome is unknown" in warning
        assert (refused.code, error.startswith("odradek: ")) == (1, True), refused
        assert all(broker.process is not None and broker.process.is_running for broker in cluster.brokers)

        ensemble.start(0)  # two of three are a quorum again
        ensemble.wait_ready()
        odradek(cluster, "cluster health --wait-ms 120000 --disk-warning 101 --disk-critical 101")
        eventually(lambda: run("topics", "create", "after", "-b", cluster.bootstrap).code == 0)
        cluster.wait_topic("after", 1)
        odradek(cluster, "produce orders", stdin=b"all well\n")
        everything = run("consume", "orders", "--from-beginning", "--max", "3", "-b", cluster.bootstrap)
        assert everything.out.splitlines() == ["one away", "two away", "all well"]

"""The decisions of the hooks in states that a real Kubernetes passes through only briefly, or only after a failure."""

import re
from subprocess import CompletedProcess
from unittest.mock import MagicMock

import pytest

from odradek.cli.terminal.plans import confirm, plan_text
from odradek.client.errors import CommandError
from odradek.cluster_file.edits import Drift
from odradek.container.hooks import api as kubernetes
from odradek.container.hooks import changes, cluster_file, finish
from odradek.container.plan import RefusedError
from odradek.container.release import Release
from odradek.timer.clock import ManualClock, SystemClock

CLUSTER = Release("k", "streams", False, False, False, "", {}, {}, {}, registry=False, console=False, metrics=False)


def workload(wanted, updated, ready, observed=2):
    counts = {"replicas": wanted, "updatedReplicas": updated, "readyReplicas": ready}
    status = {"observedGeneration": observed} | {key: count for key, count in counts.items() if count}
    return {"metadata": {"generation": 2}, "spec": {"replicas": wanted}, "status": status}


class Replay:
    """Gives the states of the brokers and of ZooKeeper in turn, and notes at which one a pod was deleted."""

    def __init__(self, states):
        self.states, self.step, self.deleted_at = states, -1, []

    def get(self, path):
        self.step += path == "statefulsets/k"
        if self.states[self.step] is None:
            raise ConnectionRefusedError
        return self.states[self.step][path.endswith("zookeeper")]

    def delete(self, path):
        assert path == "pods/k-zookeeper-0"
        self.deleted_at.append(self.step)


DONE, OLD, NEW = workload(3, 3, 3), workload(1, 0, 1), workload(1, 1, 1)


@pytest.mark.parametrize(
    ("states", "deleted_at"),
    [
        ([(workload(3, 3, 3, observed=1), OLD), (workload(3, 3, 2), OLD), (DONE, OLD), (DONE, OLD), (DONE, NEW)], [2]),
        ([(workload(3, 1, 0), workload(1, 0, 0)), (DONE, NEW)], [0]),
        ([(workload(3, 3, 0), workload(1, 1, 0)), None, (DONE, workload(1, 0, 1, observed=1)), (DONE, NEW)], []),
    ],
    ids=["after the brokers", "at once if it is broken", "not if it is up to date"],
)
def test_zookeeper_is_restarted(states, deleted_at, monkeypatch):
    monkeypatch.setattr(finish, "_INTERVAL_MS", 0)
    api = Replay(states)
    finish.await_rollout(CLUSTER, api, SystemClock())
    assert (api.deleted_at, api.step) == (deleted_at, len(states) - 1)


def test_a_new_installation_needs_a_broker_for_each_volume():
    claims = [{"metadata": {"name": f"data-k-{number}"}} for number in (0, 2, 10)]
    changes.check_kept_volumes(CLUSTER, 11, claims)
    with pytest.raises(RefusedError, match=r"(?s)set replicas=11.*delete pvc data-k-10`"):
        changes.check_kept_volumes(CLUSTER, 10, claims)


@pytest.mark.parametrize(("status", "error"), [(429, OSError), (503, OSError), (403, RefusedError)])
def test_a_busy_kubernetes_is_no_refusal(status, error, monkeypatch):
    connect = MagicMock()
    connect().getresponse().status = status
    for name, fake in {"HTTPSConnection": connect, "ssl": MagicMock(), "_ACCOUNT": MagicMock()}.items():
        monkeypatch.setattr(kubernetes, name, fake)
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", "1")
    with pytest.raises(error):
        kubernetes.Api("streams").get("statefulsets/k")


@pytest.mark.parametrize(
    ("hours", "retention", "text", "exit_code"),
    [(24, "30d", "", 0), (25, "30d", "", 1), (0, "90d", "", 1), (0, "30d", "#", 1)],
)
def test_a_code_allows_the_listed_changes_for_a_day(hours, retention, text, exit_code, tmp_path, monkeypatch, capsys):
    def apply(_, *options):
        try:
            confirm([drift], force=True, allow_risky="--allow-risky" in options)
        except CommandError as error:
            return CompletedProcess([], 1, f"{plan_text([drift])}\n{error}")
        return CompletedProcess([], 0, "")

    monkeypatch.setattr(cluster_file, "_apply", apply)
    clock, drift = ManualClock(), Drift("topic", "orders", "retention.ms", "30d", "1d", "records are deleted")
    (tmp_path / "cluster.yaml").write_text("")
    assert cluster_file.apply_file(tmp_path, "", clock) == 1
    code = re.search(r"allowRisky=(\S+)", capsys.readouterr().out)[1]
    clock.advance(hours * 3_600_000)
    drift = drift._replace(before=retention)
    (tmp_path / "cluster.yaml").write_text(text)
    assert cluster_file.apply_file(tmp_path, code, clock) == exit_code

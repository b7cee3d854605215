"""The decisions of the hooks in states that a real Kubernetes passes through only briefly, or only after a failure."""

import pytest

from odradek.container.hooks import changes, finish
from odradek.container.plan import RefusedError
from odradek.container.release import Release
from odradek.timer.clock import SystemClock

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

"""What the first hook makes of the objects in Kubernetes and of the cluster in ZooKeeper."""

import contextlib
import json
from dataclasses import asdict, replace

import pytest

from odradek.container.hooks import prepare
from odradek.container.layout import ROOT_VARIABLE
from odradek.container.plan import RefusedError
from odradek.container.release import PASSWORDS, VARIABLE
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.session import ConnectTimeoutError
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.restore_mark import RESTORE_MARK
from odradek.timer.clock import ManualClock
from tests.simulation.zookeeper import ModelSession, ZooKeeperModel
from tests.unit.container.hooks.test_hooks import CLUSTER, workload

EMBEDDED = replace(CLUSTER, storage={"size": "1Gi", "className": "fast"}, external={"type": ""})
EXTERNAL = replace(EMBEDDED, zookeeper="127.0.0.1:1/k")
SECRET = {"metadata": {"labels": {"odradek/logins": "false"}}, "data": dict.fromkeys(PASSWORDS, "YQ==")}


class Kubernetes:
    """`states` are those of the brokers' StatefulSet, one for each second."""

    def __init__(self, states=(None,), secret=None, claims=()):
        self.states, self.secret, self.claims, self.clock = states, secret, claims, ManualClock()
        self.clock.wait = lambda _, ms: self.clock.advance(ms)

    def get(self, path):
        if path.startswith("persistentvolumeclaims"):
            return {"items": [each for component, each in self.claims if path.endswith(f"component={component}")]}
        second = min(self.clock.monotonic_ms() // 1000, len(self.states) - 1)
        return {"secrets/k-generated": self.secret, "statefulsets/k": self.states[second]}[path]

    def create(self, _, body):
        self.secret = body


def brokers(updated=3, ready=3):
    found = workload(3, updated, ready)
    variable = {"name": VARIABLE, "value": json.dumps(asdict(EMBEDDED))}
    found["spec"]["template"] = {"spec": {"containers": [{"env": [variable]}]}}
    return found


def claim(component, phase, kind, zookeeper="embedded"):
    labels = {"odradek/brokers": "several", "odradek/zookeeper": zookeeper}
    metadata = {"name": f"data-{component}-0", "labels": labels}
    return component, {"metadata": metadata, "spec": {"storageClassName": kind}, "status": {"phase": phase}}


@pytest.fixture
def run(container, monkeypatch):
    def run(release, api):
        monkeypatch.setenv(ROOT_VARIABLE, str(container.root))
        monkeypatch.setenv(VARIABLE, json.dumps(asdict(release)))
        prepare.prepare(release, 3, api, api.clock)
        return api

    return run


@pytest.fixture
def zk(monkeypatch):
    client = ZkClient(ModelSession(ZooKeeperModel(ManualClock())))
    monkeypatch.setattr(prepare, "connected", lambda *_: contextlib.nullcontext((client, None)))
    return client


def test_new_brokers_join_only_an_empty_or_restored_cluster(run, zk):
    assert run(EXTERNAL, Kubernetes()).secret
    zk.create_startup_paths()
    zk.create_topic("orders", b"i" * 16, {0: [0]})
    with pytest.raises(RefusedError, match="a cluster with topics"):
        run(EXTERNAL, Kubernetes(claims=[claim("broker", "Pending", "fast", "external")]))
    assert run(EXTERNAL, Kubernetes(claims=[claim("broker", "Bound", "fast", "external")])).secret
    zk.create_recursive(RESTORE_MARK)
    assert run(EXTERNAL, Kubernetes()).secret
    zk.create_recursive(paths.broker_id(0))
    with pytest.raises(RefusedError, match=r"running brokers \(0\)"):
        run(EXTERNAL, Kubernetes())


def test_the_ensemble_may_be_installed_later(run, monkeypatch, capsys):
    def connected(*_):
        raise ConnectTimeoutError("no response")

    monkeypatch.setattr(prepare, "connected", connected)
    assert run(EXTERNAL, Kubernetes()).secret
    assert "cannot check" in capsys.readouterr().err


def test_the_passwords_are_kept_and_never_replaced(run):
    annotations = run(EMBEDDED, Kubernetes()).secret["metadata"]["annotations"]
    assert annotations["argocd.argoproj.io/sync-options"] == "Prune=false,Delete=false"
    with pytest.raises(RefusedError, match=r"k-generated .* is gone"):
        run(EMBEDDED, Kubernetes([brokers()]))


@pytest.mark.parametrize(
    ("counts", "seconds"), [([(3, 3)], 0), ([(3, 0)], 0), ([(2, 2), (2, 3), (3, 2), (3, 3)], 3), ([(1, 2)], 120)]
)
def test_a_change_waits_for_the_rollout_before_it(run, counts, seconds):
    api = run(EMBEDDED, Kubernetes([brokers(*each) for each in counts], SECRET))
    assert api.clock.monotonic_ms() == seconds * 1000


@pytest.mark.parametrize(("change", "names"), [({"size": "2Gi"}, "k"), ({"className": "slow"}, "k k-zookeeper")])
def test_other_storage_names_each_statefulset_that_changes(run, change, names):
    with pytest.raises(RefusedError, match=f"delete statefulset {names} --cascade"):
        run(replace(EMBEDDED, storage=EMBEDDED.storage | change), Kubernetes([brokers()], SECRET))


def test_claims_that_wait_for_another_class_are_refused(run):
    assert run(
        EMBEDDED, Kubernetes(claims=[claim("broker", "Bound", "a"), claim("zookeeper", "Pending", "fast")])
    ).secret
    with pytest.raises(RefusedError, match="delete pvc data-broker-0 data-zookeeper-0`"):
        run(EMBEDDED, Kubernetes(claims=[claim(each, "Pending", "fsat") for each in ("broker", "zookeeper")]))


def test_a_missing_secret_is_named(run, container):
    container.mount("/etc/odradek/secrets/keys/..data")
    with pytest.raises(RefusedError, match="the Secret keys is missing"):
        run(EMBEDDED, Kubernetes())
    container.mount("/etc/odradek/secrets/keys/key", "a")
    assert run(EMBEDDED, Kubernetes()).secret

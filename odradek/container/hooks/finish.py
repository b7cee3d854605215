"""The hook after a change: it waits for the rollout, and restarts ZooKeeper when the brokers are done."""

from __future__ import annotations

import sys

from odradek.container.hooks.api import Api, Object
from odradek.container.release import Release
from odradek.timer.clock import Clock, pause

_INTERVAL_MS = 1_000


def await_rollout(release: Release, api: Api, clock: Clock) -> None:
    """Returns when all pods have the new values and are ready. Only Helm's timeout ends the wait."""
    brokers, zookeeper = f"statefulsets/{release.name}", f"statefulsets/{release.name}-zookeeper"
    awaited = [brokers, *[zookeeper] * release.runs_zookeeper]
    awaited += [f"deployments/{release.name}-registry"] * release.registry
    may_restart, said = release.runs_zookeeper, None
    while True:
        try:
            found = {path: api.get(path) for path in awaited}
            left = [path for path, each in found.items() if not is_rolled_out(each)]
            if not left:
                return
            if may_restart and _is_due(found[zookeeper], brokers_are_done=brokers not in left):
                api.delete(f"pods/{release.name}-zookeeper-0")
                may_restart = False
            news = f"waiting for {', '.join(left)}"
        except OSError as error:
            news = f"waiting for Kubernetes: {error}"
        if news != said:
            print(said := news, file=sys.stderr)
        pause(clock, _INTERVAL_MS)


def _status(workload: Object | None) -> Object:
    """The status of a StatefulSet or Deployment; empty until it describes the present specification."""
    if workload is None or workload["status"].get("observedGeneration") != workload["metadata"]["generation"]:
        return {}
    status: Object = workload["status"]
    return status


def is_rolled_out(workload: Object | None) -> bool:
    """Whether all pods of a StatefulSet or Deployment are up to date and ready."""
    counts = {_status(workload).get(key) for key in ("replicas", "updatedReplicas", "readyReplicas")}
    return workload is not None and counts == {workload["spec"]["replicas"]}


def _is_due(zookeeper: Object | None, *, brokers_are_done: bool) -> bool:
    """Whether to replace ZooKeeper's pod now. One that does not work would keep the brokers waiting for ever."""
    status = _status(zookeeper)
    is_outdated = bool(status.get("replicas")) and not status.get("updatedReplicas")
    return is_outdated and (brokers_are_done or not status.get("readyReplicas"))

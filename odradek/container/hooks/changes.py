"""Refuses values that would strand the data of the installed release, or that no rollout can reach.

Each check raises `RefusedError` with the steps that lead to the goal. Helm prints a message as one quoted string, so
none has line breaks or double quotes.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable

from odradek.container.hooks.api import Object
from odradek.container.plan import RefusedError
from odradek.container.release import VARIABLE, Release
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.znodes.restore_mark import RESTORE_MARK

_MIGRATE = (
    "To take the data along, install a second release with the new values, move the topics with `odradek migrate`, and "
    "then uninstall this one."
)


def installed_values(brokers: Object) -> Object:
    """The `Release` of the brokers' StatefulSet, which may have the fields of another version."""
    variables = brokers["spec"]["template"]["spec"]["containers"][0].get("env", [])
    for each in variables:
        if each["name"] == VARIABLE:
            values: Object = json.loads(each["value"].replace("$$", "$"))
            return values
    raise RefusedError(f"the StatefulSet {brokers['metadata']['name']} is not this chart's; choose another name")


def check_volumes(release: Release, claims: Iterable[Object]) -> None:
    """The volumes must have been written with the same kind of ZooKeeper, and by one broker or by several."""
    selector = f"app.kubernetes.io/name=odradek,app.kubernetes.io/instance={release.name}"
    for claim in claims:
        labels = claim["metadata"]["labels"]
        was_single, was_external = labels["odradek/brokers"] == "one", labels["odradek/zookeeper"] == "external"
        if was_single != release.is_single:
            owner, remedy = ("a single broker", "replicas=1") if was_single else ("a cluster", "replicas to its size")
        elif was_external and not release.zookeeper:
            owner, remedy = "a cluster with an external ZooKeeper", "zookeeper to that ensemble"
        elif release.zookeeper and not was_external:
            owner, remedy = "a cluster with the embedded ZooKeeper", "zookeeper to an empty string"
        else:
            continue
        raise RefusedError(
            f"the volume {claim['metadata']['name']} belongs to {owner}. To go on using the data, set {remedy}. "
            f"{_MIGRATE} To DELETE the data, run `helm uninstall`, then "
            f"`{_kubectl(release)} delete pvc -l {selector}`, and install again."
        )


def check_kept_volumes(release: Release, replicas: int, claims: Iterable[Object]) -> None:
    """A new installation must start every broker that has a volume, since none can say which are decommissioned."""
    ids = {claim["metadata"]["name"]: int(claim["metadata"]["name"].rpartition("-")[2]) for claim in claims}
    if left := sorted(name for name, number in ids.items() if number >= replicas):
        raise RefusedError(
            f"with replicas={replicas}, no broker would use {', '.join(left)}. To go on using the data, set "
            f"replicas={max(ids.values()) + 1}. If those brokers were decommissioned, run "
            f"`{_kubectl(release)} delete pvc {' '.join(left)}`."
        )


def is_unbound(claim: Object) -> bool:
    """Whether the claim waits for a new volume, and so has no data."""
    return claim["status"].get("phase") == "Pending" and not claim["spec"].keys() & {"volumeName", "dataSource"}


def check_classes(release: Release, claims: Iterable[Object]) -> None:
    """A new StatefulSet reuses the claims, including those that wait for ever for a mistyped storage class."""
    unbound = {each["metadata"]["name"]: each["spec"].get("storageClassName") for each in claims if is_unbound(each)}
    if stale := sorted(name for name, kind in unbound.items() if (kind or "") != release.storage["className"]):
        raise RefusedError(
            f"an earlier installation has left claims that wait for the storage class {unbound[stale[0]]}, and have "
            f"no data. Run `{_kubectl(release)} delete pvc {' '.join(stale)}`, and then repeat this command."
        )


def check_unclaimed(release: Release, zk: ZkClient) -> None:
    """Brokers without data must not take another cluster's ids and passwords, unless it is being restored."""
    if ids := zk.broker_ids():
        found, remedy = f"running brokers ({', '.join(map(str, ids))})", "stop them, and run"
    elif zk.topic_names() and not zk.exists(RESTORE_MARK):
        found, remedy = "topics", "run"
    else:
        return
    raise RefusedError(
        f"{release.zookeeper} has a cluster with {found}, but this release has none of its volumes. Give the release "
        f"a chroot of its own, as in zookeeper=HOST:2181/{release.name}. To restore that cluster on these brokers "
        f"instead, {remedy} `odradek cluster mark-restored` first."
    )


def check_has_passwords(release: Release, secret: Object | None) -> None:
    """Call it if the brokers are installed. With new passwords, a restarted pod could not reach the others."""
    if not secret:
        raise RefusedError(
            f"the Secret {release.name}-generated with the passwords of the installed pods is gone. Restore it, or run "
            "`helm uninstall`, which keeps the data, and install again when the pods have ended."
        )


def check_not_opened(release: Release) -> None:
    """Call it if the kept volumes were last used with logins. A forgotten value must not open them to everybody."""
    if not release.has_logins:
        raise RefusedError(
            "the volumes belong to a cluster with logins, so set loginSecret. To let everybody read and delete the "
            f"data instead, run `{_kubectl(release)} delete secret {release.name}-generated`, and install again."
        )


def check_rollout(release: Release, installed: Object) -> None:
    """Brokers with different security cannot reach each other, and a StatefulSet's volumes are immutable."""
    for key, value in (("has_tls", "tlsSecret"), ("has_logins", "loginSecret")):
        if installed[key] != getattr(release, key):
            raise RefusedError(
                f"{value} was {'set' if installed[key] else 'not set'}, and a rollout cannot change that. If you mean "
                "to, run `helm uninstall`, which keeps the data, and install again with the new values."
            )
    if installed["storage"] != release.storage:
        names = release.name
        if release.runs_zookeeper and installed["storage"]["className"] != release.storage["className"]:
            names += f" {release.name}-zookeeper"
        raise RefusedError(
            f"Kubernetes cannot change the storage of a StatefulSet, which is {installed['storage']}. Enlarge the "
            f"volumes with `{_kubectl(release)} edit pvc`, and run "
            f"`{_kubectl(release)} delete statefulset {names} --cascade=orphan`, which keeps the pods. Then "
            "repeat the upgrade, whose values apply only to new volumes."
        )


def check_drained(release: Release, replicas: int, holders: Collection[int]) -> None:
    """`holders` are the brokers that have replicas."""
    if leaving := " ".join(str(each) for each in sorted(holders) if each >= replicas):
        raise RefusedError(
            f"replicas={replicas} would remove brokers that still have partitions. Run "
            f"`{_kubectl(release)} exec {release.name}-0 -- odradek brokers decommission {leaving}`, and then repeat "
            "this command."
        )


def check_same_cluster(release: Release, running_id: str, found_id: str | None) -> None:
    """A changed address must lead to the metadata of the running brokers."""
    if found_id != running_id:
        found = f"cluster {found_id}" if found_id else "no cluster"
        raise RefusedError(
            f"the brokers belong to cluster {running_id}, but {release.zookeeper} has {found}. To go on using the "
            f"data, name servers of the present ensemble, with the same chroot. {_MIGRATE}"
        )


def _kubectl(release: Release) -> str:
    return f"kubectl --namespace {release.namespace}"

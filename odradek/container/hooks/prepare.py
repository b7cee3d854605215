"""The hook before a change: it checks the new values, and generates the release's passwords once.

The Secret with the passwords is no part of the release, so it stays with the volumes after `helm uninstall`.
"""

from __future__ import annotations

import base64
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.cli.connection.zookeeper_session import FAILURES, connected
from odradek.container.configuration.planning import make_plan, write_files
from odradek.container.hooks import changes
from odradek.container.hooks.api import Api, Object
from odradek.container.hooks.finish import is_rolled_out
from odradek.container.layout import Layout
from odradek.container.plan import Plan, RefusedError
from odradek.container.release import NODE, PASSWORDS, POD, Release
from odradek.controller.zk.client import ZkClient
from odradek.log.files.properties_text import parse_properties
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.security import client_security
from odradek.network.protocol.errors import ApiError
from odradek.network.sasl.nonces import new_nonce
from odradek.timer.clock import Clock
from odradek.timer.polling import wait_until

_PATIENCE_MS = 15_000
_ROLLOUT_MS = 120_000
"""Well below Helm's default timeout, because the change may be what repairs a broker."""
_SECRETS = "/etc/odradek/secrets"
_KEPT_BY_ARGO_CD = {
    "argocd.argoproj.io/sync-options": "Prune=false,Delete=false",
    "argocd.argoproj.io/compare-options": "IgnoreExtraneous",
}
_LOGINS = "odradek/logins"
"""The label by which the Secret remembers whether the last release had logins."""


def prepare(release: Release, replicas: int, api: Api, clock: Clock) -> None:
    """Raises `RefusedError`, and has then changed nothing."""
    labels = {"app.kubernetes.io/name": "odradek", "app.kubernetes.io/instance": release.name}
    claims = _claims(api, labels, "broker")
    changes.check_volumes(release, claims)

    name = f"{release.name}-generated"
    if secret := api.get(f"secrets/{name}"):
        passwords = {key: base64.b64decode(secret["data"][key]).decode() for key in PASSWORDS}
    else:
        passwords = {key: new_nonce() for key in PASSWORDS}
    plan = _plan_of_a_broker(release, passwords)
    if brokers := api.get(f"statefulsets/{release.name}"):
        installed = changes.installed_values(brokers)
        changes.check_has_passwords(release, secret)
        changes.check_rollout(release, installed)
        _await_brokers(release, api, clock)
        _check_metadata(release, replicas, brokers, plan, clock)
    else:
        changes.check_classes(release, claims + _claims(api, labels, "zookeeper"))
        changes.check_kept_volumes(release, replicas, claims)
        if claims and secret and secret["metadata"]["labels"][_LOGINS] == "true":
            changes.check_not_opened(release)
        if release.zookeeper and all(map(changes.is_unbound, claims)):
            _check_ensemble(release, plan)
    labels[_LOGINS] = str(release.has_logins).lower()
    if not secret:
        metadata = {"name": name, "labels": labels, "annotations": _KEPT_BY_ARGO_CD}
        api.create("secrets", {"metadata": metadata, "stringData": passwords})
    elif secret["metadata"]["labels"][_LOGINS] != labels[_LOGINS]:
        secret["metadata"]["labels"] |= labels
        api.replace(f"secrets/{name}", secret)


def _claims(api: Api, labels: dict[str, str], component: str) -> list[Object]:
    selector = ",".join(map("=".join, (labels | {"app.kubernetes.io/component": component}).items()))
    claims: list[Object] = (api.get(f"persistentvolumeclaims?labelSelector={selector}") or {})["items"]
    return claims


def _plan_of_a_broker(release: Release, passwords: dict[str, str]) -> Plan:
    """Refuses the settings that a broker would, and writes those for `_zookeeper`."""
    own = {POD: f"{release.name}-0", NODE: "node"} | {PASSWORDS[key]: value for key, value in passwords.items()}
    for folder in sorted(Layout.of(os.environ).path(_SECRETS).glob("*")):
        if all(each.name.startswith("..") for each in folder.iterdir()):  # Kubernetes' own entries
            raise RefusedError(f"secrets: the Secret {folder.name} is missing or empty")
    plan = make_plan({**os.environ, **own})
    plan.settings["zookeeper.connection.timeout.ms"] = str(_PATIENCE_MS)
    write_files(plan)
    try:
        KafkaConfig(plan.settings)
    except ConfigError as error:
        raise RefusedError(f"settings: {error}") from None
    return plan


def _await_brokers(release: Release, api: Api, clock: Clock) -> None:
    """Let a rollout end, since Kubernetes starts the next by stopping a broker even if another one is not ready."""

    def may_go_on() -> bool:
        brokers = api.get(f"statefulsets/{release.name}")
        return not brokers or not brokers["status"].get("readyReplicas") or is_rolled_out(brokers)

    if not wait_until(may_go_on, clock, _ROLLOUT_MS, 1_000):
        print("going on although some brokers are not ready", file=sys.stderr)


def _check_ensemble(release: Release, plan: Plan) -> None:
    """An ensemble that does not respond is accepted, because a parent chart creates its own only after this hook."""
    try:
        with connected(None, None, plan.layout.effective) as (zk, _):
            changes.check_unclaimed(release, zk)
    except FAILURES as error:
        print(f"cannot check whether another cluster uses {release.zookeeper}: {error}", file=sys.stderr)


def _check_metadata(release: Release, replicas: int, brokers: Object, plan: Plan, clock: Clock) -> None:
    installed = changes.installed_values(brokers)
    # If no broker runs, the old address may be the mistake. A broker refuses another cluster's ZooKeeper by itself.
    if installed["zookeeper"] != release.zookeeper and (running_id := _running_cluster(plan, clock)):
        with _zookeeper(plan) as zk:
            changes.check_same_cluster(release, running_id, zk.cluster_id())
    if replicas < brokers["spec"]["replicas"]:
        with _zookeeper(plan) as zk:
            partitions = [each for topic in zk.topics(zk.topic_names()).values() for each in topic.assignment.values()]
        changes.check_drained(release, replicas, {broker for each in partitions for broker in each.replicas})


@contextmanager
def _zookeeper(plan: Plan) -> Iterator[ZkClient]:
    try:
        with connected(None, None, plan.layout.effective) as (zk, _):
            yield zk
    except FAILURES as error:
        raise RefusedError(f"cannot check the change in ZooKeeper: {error}") from None


def _running_cluster(plan: Plan, clock: Clock) -> str | None:
    """The cluster id of the brokers; None if none responds."""
    settings = parse_properties(plan.files[plan.layout.client_file])
    servers, wrap = settings["bootstrap.servers"], client_security(settings, clock)
    try:
        with ClusterClient(servers, "odradek-chart", clock, request_timeout_ms=_PATIENCE_MS, wrap=wrap) as client:
            return client.metadata([]).cluster_id
    except (OSError, ApiError):
        return None

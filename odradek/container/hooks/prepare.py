"""The hook before a change: it checks the new values, and generates the release's passwords once.

The Secret with the passwords is no part of the release, so it stays with the volumes after `helm uninstall`.
"""

from __future__ import annotations

import base64
import os
from collections.abc import Iterator
from contextlib import contextmanager

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.cli.connection.zookeeper_session import FAILURES, connected
from odradek.container.configuration.planning import make_plan, write_files
from odradek.container.hooks import changes
from odradek.container.hooks.api import Api, Object
from odradek.container.plan import Plan, RefusedError
from odradek.container.release import NODE, PASSWORDS, POD, Release
from odradek.controller.zk.client import ZkClient
from odradek.log.files.properties_text import parse_properties
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.security import client_security
from odradek.network.protocol.errors import ApiError
from odradek.network.sasl.nonces import new_nonce
from odradek.timer.clock import Clock

_PATIENCE_MS = 15_000
_LOGINS = "odradek/logins"
"""The label by which the Secret remembers whether the last release had logins."""


def prepare(release: Release, replicas: int, api: Api, clock: Clock) -> None:
    """Raises `RefusedError`, and has then changed nothing."""
    labels = {"app.kubernetes.io/name": "odradek", "app.kubernetes.io/instance": release.name}
    selector = ",".join(map("=".join, (labels | {"app.kubernetes.io/component": "broker"}).items()))
    claims = (api.get(f"persistentvolumeclaims?labelSelector={selector}") or {})["items"]
    changes.check_volumes(release, claims)

    name = f"{release.name}-generated"
    if secret := api.get(f"secrets/{name}"):
        passwords = {key: base64.b64decode(secret["data"][key]).decode() for key in PASSWORDS}
    else:
        passwords = {key: new_nonce() for key in PASSWORDS}
    plan = _plan_of_a_broker(release, passwords)
    if brokers := api.get(f"statefulsets/{release.name}"):
        _check_upgrade(release, replicas, brokers, plan, clock)
    else:
        changes.check_kept_volumes(release, replicas, claims)
        if claims and secret and secret["metadata"]["labels"][_LOGINS] == "true":
            changes.check_not_opened(release)
    labels[_LOGINS] = str(release.has_logins).lower()
    if not secret:
        api.create("secrets", {"metadata": {"name": name, "labels": labels}, "stringData": passwords})
    elif secret["metadata"]["labels"][_LOGINS] != labels[_LOGINS]:
        secret["metadata"]["labels"] |= labels
        api.replace(f"secrets/{name}", secret)


def _plan_of_a_broker(release: Release, passwords: dict[str, str]) -> Plan:
    """Refuses the settings that a broker would, and writes those for `_zookeeper`."""
    own = {POD: f"{release.name}-0", NODE: "node"} | {PASSWORDS[key]: value for key, value in passwords.items()}
    plan = make_plan({**os.environ, **own})
    plan.settings["zookeeper.connection.timeout.ms"] = str(_PATIENCE_MS)
    write_files(plan)
    try:
        KafkaConfig(plan.settings)
    except ConfigError as error:
        raise RefusedError(f"settings: {error}") from None
    return plan


def _check_upgrade(release: Release, replicas: int, brokers: Object, plan: Plan, clock: Clock) -> None:
    installed = changes.installed_values(brokers)
    changes.check_rollout(release, installed)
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

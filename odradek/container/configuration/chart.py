"""The values of the Helm chart become a broker's settings, and a client file for the commands in each pod.

| Listener | Port | Advertised as |
|---|---|---|
| `INSIDE`, also between brokers | 19092 | Port 9092 of the broker's Service |
| `FORWARDED`, for `kubectl port-forward` | 9092 plus the id, on loopback | The same port of `localhost` |
| `OUTSIDE` | 19094 | A node port, or port 9094 of a load balancer |
"""

from __future__ import annotations

import json
from pathlib import Path

from odradek.container.configuration.listeners import PROTOCOL_MAP, name_of
from odradek.container.configuration.translation import SINGLE_REPLICA
from odradek.container.plan import Plan, RefusedError, read_file, read_secret
from odradek.container.release import NODE, PASSWORDS, POD, SERVICE_PORT, VARIABLE, Release
from odradek.log.files.properties_text import format_properties
from odradek.network.client.mechanisms import LOGIN_MODULES
from odradek.network.inputs.text_files import PEM
from odradek.network.sasl.jaas import format_module

_USER = "odradek-chart"
"""The super user of the brokers, the registry and the commands. Its password is generated, and never changes."""
_ADMIN = "admin"
_MECHANISM = "SCRAM-SHA-512"
_TLS = "/etc/odradek/tls"
_LOGINS = "/etc/odradek/logins"
_WITH_ZOOKEEPER = {"zookeeper.session.timeout.ms": "6000", "zookeeper.connection.timeout.ms": "600000"}
"""ZooKeeper's pod may wait minutes for its volume, and Kubernetes restarts a broker that gives up ever more slowly."""


def apply_values(plan: Plan) -> None:
    """Runs after the variables of `env` have become settings, so that the same rules hold for them."""
    if not plan.variable(VARIABLE):
        return
    release = Release.of(plan.variables)
    plan.files[plan.layout.client_file] = format_properties(_client_settings(plan, release), "generated")
    if not plan.variable(POD):
        return
    fixed = _addresses(plan, release)
    given = {key: value if isinstance(value, str) else json.dumps(value) for key, value in release.settings.items()}
    given |= plan.settings
    if taken := sorted(given.keys() & {*fixed, "zookeeper.connect", "node.id", "log.dir", "log.dirs"}):
        raise RefusedError(f"the chart sets {taken[0]} itself; remove it from `settings` and `env`")
    secured = _tls(plan, release) | _logins(plan, release)
    if "super.users" in secured and "super.users" in given:
        given["super.users"] += f";{secured['super.users']}"
    plan.settings = _replication(plan, release) | _http(plan, release) | secured | given | fixed


def _protocol(release: Release) -> str:
    return ("SASL_" if release.has_logins else "") + ("SSL" if release.has_tls else "PLAINTEXT")


def _login(plan: Plan) -> str:
    return format_module(LOGIN_MODULES[_MECHANISM], {"username": _USER, "password": plan.variable(PASSWORDS["login"])})


def _authority(plan: Plan) -> str:
    return str(plan.layout.path(f"{_TLS}/ca.crt"))


def _registry_url(release: Release) -> str:
    return f"{'https' if release.has_tls else 'http'}://{release.host('-registry')}:8081"


def _client_settings(plan: Plan, release: Release) -> dict[str, str]:
    settings = {"bootstrap.servers": f"{release.host()}:{SERVICE_PORT}", "security.protocol": _protocol(release)}
    if release.has_tls:
        settings |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": _authority(plan)}
    if release.has_logins:
        settings |= {"sasl.mechanism": _MECHANISM, "sasl.jaas.config": _login(plan)}
    if release.registry:
        settings["schema.registry.url"] = _registry_url(release)
        if release.has_tls:
            settings["schema.registry.ssl.ca.location"] = _authority(plan)
        if release.has_logins:
            settings["basic.auth.user.info"] = f"{_USER}:{plan.variable(PASSWORDS['login'])}"
    return settings


def _addresses(plan: Plan, release: Release) -> dict[str, str]:
    """The settings that the chart's Services and probes rely on."""
    number = int(plan.variable(POD).rpartition("-")[2])
    forwarded, external = SERVICE_PORT + number, release.external
    listeners = {
        "INSIDE://0.0.0.0:19092": f"INSIDE://{release.host(f'-{number}')}:{SERVICE_PORT}",
        f"FORWARDED://127.0.0.1:{forwarded}": f"FORWARDED://localhost:{forwarded}",
    }
    if external["type"]:
        host = external["hosts"][number] if external["hosts"] else plan.variable(NODE)
        port = external["firstNodePort"] + number if external["type"] == "NodePort" else 9094
        listeners["OUTSIDE://0.0.0.0:19094"] = f"OUTSIDE://{host}:{port}"
    return {
        "broker.id": str(number),
        "listeners": ",".join(listeners),
        "advertised.listeners": ",".join(listeners.values()),
        PROTOCOL_MAP: ",".join(f"{name_of(each)}:{_protocol(release)}" for each in listeners),
        "inter.broker.listener.name": "INSIDE",
        "odradek.http.host": "0.0.0.0",
        "odradek.http.port": "8080",
    }


def _replication(plan: Plan, release: Release) -> dict[str, str]:
    settings = dict(SINGLE_REPLICA) if release.is_single else {"default.replication.factor": "3"}
    if release.zookeeper:
        settings |= _WITH_ZOOKEEPER | {"zookeeper.connect": release.zookeeper}
    elif release.runs_zookeeper:
        settings |= _WITH_ZOOKEEPER | {"zookeeper.connect": f"{release.host('-zookeeper')}:2181"}
        settings["odradek.zookeeper.password"] = plan.variable(PASSWORDS["zookeeper"])
    return settings


def _http(plan: Plan, release: Release) -> dict[str, str]:
    """The probes need the port on the pod's address, so a password keeps the names of topics and groups private."""
    settings = {"odradek.console.access": "loopback" if release.console else "off"}
    if release.has_logins or not release.metrics:
        path = _generated(plan, "metrics.password", plan.variable(PASSWORDS["metrics"]))
        settings["odradek.http.password.file"] = str(path)
    if release.console and release.registry:
        registry = {"url": _registry_url(release)}
        if release.has_tls:
            registry["ca.location"] = _authority(plan)
        if release.has_logins:
            registry |= {"user": _USER, "password": plan.variable(PASSWORDS["login"])}
        settings |= {f"odradek.console.schema.registry.{key}": value for key, value in registry.items()}
    return settings


def _tls(plan: Plan, release: Release) -> dict[str, str]:
    if not release.has_tls:
        return {}
    key, chain, _ = (
        read_file("tlsSecret", plan.layout.path(f"{_TLS}/{name}"), PEM) for name in ("tls.key", "tls.crt", "ca.crt")
    )
    return {
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(_generated(plan, "keystore.pem", f"{key}\n{chain}")),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": _authority(plan),
    }


def _logins(plan: Plan, release: Release) -> dict[str, str]:
    if not release.has_logins:
        return {}
    if not (password := read_secret("loginSecret", plan.layout.path(f"{_LOGINS}/{_ADMIN}"))):
        raise RefusedError(f"loginSecret: the password of {_ADMIN} is empty")
    plan.scram_users = {_USER: plan.variable(PASSWORDS["login"]), _ADMIN: password}
    return {
        "sasl.enabled.mechanisms": _MECHANISM,
        "sasl.mechanism.inter.broker.protocol": _MECHANISM,
        **{
            f"listener.name.{listener}.{_MECHANISM.lower()}.sasl.jaas.config": _login(plan)
            for listener in ("inside", "forwarded", *(["outside"] if release.external["type"] else []))
        },
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "super.users": f"User:{_USER};User:{_ADMIN}",
    }


def _generated(plan: Plan, name: str, text: str) -> Path:
    path = plan.layout.runtime / name
    plan.files[path] = text
    return path

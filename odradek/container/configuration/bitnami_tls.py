"""Bitnami's TLS variables and its directory of certificates, for listeners and for ZooKeeper."""

from __future__ import annotations

import os
from pathlib import Path

from odradek.container.configuration import listeners, mounted, names, translation
from odradek.container.plan import Image, Plan, RefusedError, has_placeholder, read_file
from odradek.network.inputs.text_files import PEM

_CLIENT_AUTH = ("none", "requested", "required")
"""From the weakest to the strictest."""
_TYPES = ("JKS", "PEM")
_ZOOKEEPER_PROTOCOLS = ("PLAINTEXT", "SASL", "SSL", "SASL_SSL")


def zookeeper_protocol(plan: Plan) -> str:
    return "PLAINTEXT" if plan.embedded else plan.choice("KAFKA_ZOOKEEPER_PROTOCOL", "PLAINTEXT", _ZOOKEEPER_PROTOCOLS)


def secure_listeners(plan: Plan) -> None:
    if plan.image is not Image.BITNAMI or translation.is_file_only(plan):
        return
    secured = [name for name, protocol in listeners.protocols(plan).items() if protocol.endswith("SSL")]
    if not secured:
        return
    _set_client_auth(plan, "ssl.client.auth", "KAFKA_TLS_CLIENT_AUTH")
    for name in plan.variables:
        if (match := names.LISTENER_CLIENT_AUTH.fullmatch(name)) and plan.variable(name):
            _set_client_auth(plan, f"listener.name.{match[1].lower()}.ssl.client.auth", name)
    kind = plan.choice("KAFKA_TLS_TYPE", "JKS", _TYPES)
    if not _is_configured(plan, secured, "ssl.keystore.location", "ssl.keystore.key"):
        plan.add_defaults(_key_store(plan, kind))
    if not _is_configured(plan, secured, "ssl.truststore.location", "ssl.truststore.certificates"):
        store = _trust_store(plan, "KAFKA_TLS_TRUSTSTORE_FILE", f"kafka.truststore.{kind.lower()}")
        plan.add_defaults({"ssl.truststore.location": str(store)})
    plan.add_defaults({"ssl.keystore.type": kind, "ssl.truststore.type": kind})
    if password := plan.variable("KAFKA_CERTIFICATE_PASSWORD"):
        stores = [store for store in ("keystore", "truststore") if plan.settings[f"ssl.{store}.type"].upper() != "PEM"]
        plan.add_defaults({f"ssl.{each}.password": password for each in ("key", *stores)})


def _set_client_auth(plan: Plan, key: str, variable: str) -> None:
    """Set whether TLS clients need a certificate.

    Releases of the image disagree on whether the variable or the key wins, so the stricter one does.
    """
    wanted = plan.choice(variable, "required", _CLIENT_AUTH)
    given = plan.settings.get(key, wanted).strip().lower()
    if has_placeholder(given) or given not in _CLIENT_AUTH:
        raise RefusedError(f"{key} must be one of {', '.join(_CLIENT_AUTH)}")
    strictest = plan.settings[key] = max(wanted, given, key=_CLIENT_AUTH.index)
    if given != wanted:
        plan.notes.append(f"{key} is {given} and {variable} is {wanted}: using {strictest}; set both to change that")


def _is_configured(plan: Plan, secured: list[str], *keys: str) -> bool:
    """Whether every TLS listener has one of these keys already."""
    return all(
        any(prefix + key in plan.settings for prefix in ("", f"listener.name.{name.lower()}.") for key in keys)
        for name in secured
    )


def _key_store(plan: Plan, kind: str) -> dict[str, str]:
    if kind == "JKS":
        return {"ssl.keystore.location": str(_certificate(plan, "kafka.keystore.jks"))}
    return {"ssl.keystore.location": _key_pair(plan, "kafka")}


def _key_pair(plan: Plan, owner: str) -> str:
    """Joins the PEM key and its chain into one store, and returns its path."""
    parts = [_certificate(plan, f"{owner}.keystore.{ending}") for ending in ("key", "pem")]
    path = plan.layout.runtime / f"{owner}.keystore.pem"
    plan.files[path] = "\n".join(read_file("TLS", part, PEM) for part in parts)
    return str(path)


def _trust_store(plan: Plan, variable: str, default: str) -> Path:
    if not plan.variable(variable):
        return _certificate(plan, default)
    path = mounted.original_of(plan, plan.variable(variable))
    if not os.path.isfile(path):
        raise RefusedError(f"{variable}: there is no file {path}")
    return Path(path)


def _certificate(plan: Plan, name: str) -> Path:
    found = mounted.find_bitnami(plan, f"certs/{name}")
    if found is None:
        raise RefusedError(f"TLS needs {name}; mount it in {mounted.bitnami_directory(plan)}/certs")
    return found


def secure_zookeeper(plan: Plan) -> None:
    if not zookeeper_protocol(plan).endswith("SSL"):
        return
    kind = plan.choice("KAFKA_ZOOKEEPER_TLS_TYPE", "JKS", _TYPES)
    plan.settings["zookeeper.ssl.client.enable"] = "true"
    found = {"zookeeper.clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty"}
    if "zookeeper.ssl.truststore.location" not in plan.settings:
        store = _trust_store(plan, "KAFKA_ZOOKEEPER_TLS_TRUSTSTORE_FILE", f"zookeeper.truststore.{kind.lower()}")
        found |= {"zookeeper.ssl.truststore.location": str(store), "zookeeper.ssl.truststore.type": kind}
    if own := mounted.find_bitnami(plan, f"certs/zookeeper.keystore.{kind.lower()}"):
        found["zookeeper.ssl.keystore.location"] = str(own) if kind == "JKS" else _key_pair(plan, "zookeeper")
    for name in ("keystore", "truststore"):
        if password := plan.variable(f"KAFKA_ZOOKEEPER_TLS_{name.upper()}_PASSWORD"):
            found[f"zookeeper.ssl.{name}.password"] = password
    if not plan.flag("KAFKA_ZOOKEEPER_TLS_VERIFY_HOSTNAME", default=True):
        found["zookeeper.ssl.endpoint.identification.algorithm"] = ""
    plan.add_defaults(found)

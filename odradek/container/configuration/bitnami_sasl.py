"""Bitnami's variables for users and passwords: JAAS entries, SCRAM credentials and the login to ZooKeeper."""

from __future__ import annotations

import re
from collections.abc import Mapping

from odradek.container.configuration import java_options, listeners, translation
from odradek.container.configuration.bitnami_tls import zookeeper_protocol
from odradek.container.plan import Image, Plan, RefusedError, has_placeholder, items, read_file
from odradek.network import config_providers
from odradek.network.client.mechanisms import LOGIN_MODULES
from odradek.network.inputs.text_files import SLASHES
from odradek.network.sasl.jaas import JaasError, format_module
from odradek.network.sasl.java_options import JaasFile
from odradek.network.sasl.nonces import new_nonce
from odradek.reporting.plurals import counted

_DEFAULT_USER = "user"
_MECHANISMS = "sasl.enabled.mechanisms"
_INTER_BROKER_MECHANISM = "sasl.mechanism.inter.broker.protocol"
_GENERATED = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
_DIGEST_MODULE = "org.apache.zookeeper.server.auth.DigestLoginModule"
_CLIENT_VARIABLES = ("KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS", "KAFKA_BROKER_USER", "KAFKA_BROKER_PASSWORD")


def secure_listeners(plan: Plan) -> None:
    if plan.image is not Image.BITNAMI:
        return
    secured = [name for name, protocol in listeners.protocols(plan).items() if protocol.startswith("SASL")]
    has_clients = any(map(plan.variable, _CLIENT_VARIABLES))
    if not secured or translation.is_file_only(plan):
        if has_clients:
            why = f"{plan.mounted} is mounted" if secured else "no listener uses SASL, so clients are not authenticated"
            plan.notes.append(f"KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS have no effect: {why}")
        return
    plan.add_defaults({_MECHANISMS: ",".join(_GENERATED), _INTER_BROKER_MECHANISM: "PLAIN"})
    plan.keeps_changed_users = plan.embedded  # in KRaft mode, Bitnami's image writes them only once
    jaas = _jaas_file(plan)
    contexts = {name: jaas.context(f"{name.lower()}.KafkaServer", "KafkaServer") for name in secured}
    has_own_jaas = any(contexts.values()) or any(key.endswith(".sasl.jaas.config") for key in plan.settings)
    clients = _clients(plan) if has_clients else {}
    if not has_clients and not has_own_jaas:
        plan.notes.append(
            "KAFKA_CLIENT_PASSWORDS is not set, so no client user is created; there is no default password"
        )
    for listener, context in contexts.items():
        if context is None:
            _add_jaas(plan, listener, clients)
        elif has_clients:
            where, modules = context
            _check_same_users(plan, where, [module.options for module in modules], clients)
    if any(each.startswith("SCRAM") for listener in secured for each in _mechanisms(plan, listener)):
        plan.scram_users = clients | plan.scram_users
        if plan.variable("KAFKA_INTER_BROKER_PASSWORD") and plan.settings[_INTER_BROKER_MECHANISM].startswith("SCRAM"):
            plan.scram_users |= [_inter_broker(plan, clients)]
    for user, password in plan.scram_users.items():
        if config_providers.has_placeholder(password):
            raise RefusedError(f"the SCRAM password of {user} cannot be a placeholder; use a _FILE variable")


def _jaas_file(plan: Plan) -> JaasFile:
    try:
        return JaasFile(plan.variables | plan.exports)
    except JaasError as error:
        raise RefusedError(str(error)) from None


def _mechanisms(plan: Plan, listener: str) -> list[str]:
    text = plan.settings.get(f"listener.name.{listener.lower()}.{_MECHANISMS}", plan.settings[_MECHANISMS])
    if has_placeholder(text):
        raise RefusedError(f"with Bitnami's variables, {_MECHANISMS} cannot be a placeholder")
    return items(text)


def _password(plan: Plan, *variables: str) -> str:
    if given := next(filter(None, map(plan.variable, variables)), None):
        return given
    raise RefusedError(f"set {variables[-1]}: the Bitnami image's default password is publicly known, and is not used")


def _clients(plan: Plan) -> dict[str, str]:
    users = _words(plan.variable("KAFKA_BROKER_USER") or plan.variable("KAFKA_CLIENT_USERS", _DEFAULT_USER))
    passwords = _words(_password(plan, "KAFKA_BROKER_PASSWORD", "KAFKA_CLIENT_PASSWORDS"))
    if len(users) != len(passwords):
        raise RefusedError(
            f"KAFKA_CLIENT_USERS has {counted(len(users), 'entry', 'entries')} and KAFKA_CLIENT_PASSWORDS has "
            f"{len(passwords)}; commas, semicolons and spaces separate entries"
        )
    return dict(zip(users, passwords, strict=True))


def _words(text: str) -> list[str]:
    return re.findall(r"[^,;\s]+", text)


def _inter_broker(plan: Plan, clients: dict[str, str]) -> tuple[str, str]:
    user, variable = plan.variable("KAFKA_INTER_BROKER_USER", _DEFAULT_USER), "KAFKA_INTER_BROKER_PASSWORD"
    if not plan.variable(variable):
        if user in clients:
            return user, clients[user]
        if plan.embedded and plan.settings[_INTER_BROKER_MECHANISM].strip() == "PLAIN":
            return user, new_nonce()  # no other broker must know it, and it is not stored
    return user, _password(plan, variable)


def _add_jaas(plan: Plan, listener: str, clients: dict[str, str]) -> None:
    for mechanism in _mechanisms(plan, listener):
        key = f"listener.name.{listener.lower()}.{mechanism.lower()}.sasl.jaas.config"
        if mechanism not in _GENERATED or key in plan.settings:
            continue
        users, options = dict(clients), {}
        if listener == listeners.inter_broker(plan) and mechanism == plan.settings[_INTER_BROKER_MECHANISM].strip():
            user, password = _inter_broker(plan, clients)
            users[user], options = password, {"username": user, "password": password}
            if mechanism != "PLAIN":
                plan.scram_users[user] = password
        if mechanism == "PLAIN":
            options |= {f"user_{user}": password for user, password in users.items()}
        plan.settings[key] = format_module(LOGIN_MODULES[mechanism], options, keep_placeholders=True)


def _check_same_users(plan: Plan, where: str, modules: list[Mapping[str, str]], clients: dict[str, str]) -> None:
    """Refuse a JAAS file whose users differ from those of the variables.

    Older releases of the image use the JAAS file and newer ones the variables. The file is used if that admits nobody
    whom the variables would refuse.
    """
    known = {*clients.items(), (plan.variable("KAFKA_INTER_BROKER_USER"), plan.variable("KAFKA_INTER_BROKER_PASSWORD"))}
    for name, password in (option for options in modules for option in options.items()):
        if name.startswith("user_") and (name.removeprefix("user_"), password) not in known:
            raise RefusedError(
                f"{where} and KAFKA_CLIENT_USERS disagree on the user {name.removeprefix('user_')}; "
                "define users in only one of them"
            )


def log_in_to_zookeeper(plan: Plan) -> None:
    user, password = plan.variable("KAFKA_ZOOKEEPER_USER"), plan.variable("KAFKA_ZOOKEEPER_PASSWORD")
    if not zookeeper_protocol(plan).startswith("SASL"):
        if user or password:
            plan.notes.append("KAFKA_ZOOKEEPER_USER has no effect without KAFKA_ZOOKEEPER_PROTOCOL=SASL or SASL_SSL")
        return
    jaas = _jaas_file(plan)
    if jaas.context("Client") is not None:
        return
    if not user or not password:
        raise RefusedError("SASL to ZooKeeper needs KAFKA_ZOOKEEPER_USER and KAFKA_ZOOKEEPER_PASSWORD")
    existing = "" if jaas.path is None else read_file("KAFKA_OPTS", jaas.path, SLASHES)
    path = plan.layout.runtime / "jaas.conf"
    module = format_module(_DIGEST_MODULE, {"username": user, "password": password}, keep_placeholders=True)
    plan.files[path] = f"{existing}\nClient {{ {module} }};\n"
    java_options.use_jaas_file(plan, path)

"""Variables become configuration keys, by the rules of the image that they were written for."""

from __future__ import annotations

import re

from odradek.container.configuration import images, listeners, mounted, names
from odradek.container.plan import Image, Plan, RefusedError

SINGLE_REPLICA = {
    "offsets.topic.replication.factor": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "share.coordinator.state.topic.replication.factor": "1",
    "share.coordinator.state.topic.min.isr": "1",
}
NO_REBALANCE_DELAY = {"group.initial.rebalance.delay.ms": "0"}
_IMAGE_DEFAULTS = {Image.BITNAMI: SINGLE_REPLICA, Image.WURSTMEISTER: SINGLE_REPLICA | NO_REBALANCE_DELAY}
"""What the server.properties inside those images sets differently from Kafka's defaults."""
_ZOOKEEPER_WAIT_MS = 40_000
"""ZooKeeper's container usually starts at the same time; Confluent's image waits this long for it."""

_SECURITY_KEY = re.compile(
    r"(authorizer|delegation|listener|principal|sasl|security|ssl|zookeeper\.ssl)\..*|.*\.policy\.class\.name"
    r"|allow\.everyone\.if\.no\.acl\.found|connections\.max\.reauth\.ms|listeners|super\.users|zookeeper\.set\.acl"
)


def apply_variables(plan: Plan) -> None:
    if not plan.variable("KAFKA_BROKER_ID"):  # an unset Compose variable; wurstmeister's image generates an id
        plan.variables.pop("KAFKA_BROKER_ID", None)
    given = [name for name in sorted(plan.variables) if names.is_key(name)]
    if plan.image is not Image.BITNAMI:
        plan.settings |= {names.key_of(name): plan.variables[name] for name in given}
        return
    ours = [name for name in given if names.key_of(name).startswith("odradek.")]
    prefixed = [name for name in given if name.startswith(names.BITNAMI_PREFIX)]
    aliases = [name for name in given if name in names.BITNAMI_ALIASES]
    others = [name for name in given if name not in (*ours, *prefixed, *aliases)]
    if is_file_only(plan):
        _apply(plan, ours)
        for name in (*prefixed, *aliases, *others):
            _ignore(plan, name, f"the Bitnami image ignores it when {plan.mounted} is mounted", "set it in that file")
        return
    _apply(plan, [*ours, *prefixed, *aliases])
    for name in others:
        key = names.key_of(name)
        if _SECURITY_KEY.fullmatch(key) or images.is_only_bitnami(plan):
            renamed = names.BITNAMI_PREFIX + name.removeprefix(names.PREFIX)
            _ignore(plan, name, "the Bitnami image ignores it", f"rename it to {renamed}")
        elif all(key != names.key_of(each) for each in prefixed):
            _apply(plan, [name])


def is_file_only(plan: Plan) -> bool:
    """Whether the mounted file replaces the variables, as it does at Bitnami's path."""
    return plan.mounted == plan.layout.path(f"{mounted.bitnami_directory(plan)}/server.properties")


def _apply(plan: Plan, variables: list[str]) -> None:
    plan.settings |= {_bitnami_key(name): plan.variables[name] for name in variables}


def _bitnami_key(name: str) -> str:
    return names.BITNAMI_RENAMED.get(name) or names.key_of(name)


def _ignore(plan: Plan, name: str, why: str, remedy: str) -> None:
    """Note that a variable has no effect, or refuse it if it concerns security.

    Applying and ignoring a security setting can each open the broker, so neither is done silently.
    """
    key = _bitnami_key(name)
    if plan.settings.get(key) == plan.variables[name]:
        return
    if _SECURITY_KEY.fullmatch(key):
        raise RefusedError(f"{name} affects security, but {why}; {remedy}, or remove it")
    plan.notes.append(f"{name} has no effect: {why}")


def _is_alone(plan: Plan) -> bool:
    """Whether the broker is the only one, as it has no id and advertises a loopback address to other brokers.

    Brokers that share the host's network can form a cluster on loopback addresses, but those are given ids.
    """
    has_id = any(plan.settings.get(key, "-1").strip() != "-1" for key in ("broker.id", "node.id"))
    loopback = rf"(^|,)\s*{re.escape(listeners.inter_broker(plan))}://(localhost|127\.0\.0\.1):"
    return not has_id and re.search(loopback, plan.settings.get("advertised.listeners", ""), re.IGNORECASE) is not None


def apply_defaults(plan: Plan) -> None:
    if plan.embedded:
        plan.add_defaults(SINGLE_REPLICA | NO_REBALANCE_DELAY)
        return
    if plan.mounted is None:
        defaults = _IMAGE_DEFAULTS.get(plan.image, {})
        why = f"as in the {plan.image.value} image"
        if not defaults and _is_alone(plan):
            defaults, why = SINGLE_REPLICA, "no other container can reach this broker's inter-broker listener"
        if unset := [key for key in SINGLE_REPLICA if key in defaults and key not in plan.settings]:
            plan.notes.append(f"these default to 1 ({why}): {', '.join(unset)}")
        plan.add_defaults(defaults)
    if seconds := plan.variable("KAFKA_CUB_ZK_TIMEOUT").strip():
        if not seconds.isdecimal():
            raise RefusedError("KAFKA_CUB_ZK_TIMEOUT must be a number of seconds")
        plan.add_defaults({"zookeeper.connection.timeout.ms": f"{seconds}000"})
    session_ms = plan.settings.get("zookeeper.session.timeout.ms", "").strip()
    if not (session_ms.isdecimal() and int(session_ms) > _ZOOKEEPER_WAIT_MS):  # a broker waits for one session anyway
        plan.add_defaults({"zookeeper.connection.timeout.ms": str(_ZOOKEEPER_WAIT_MS)})

"""Where the cluster's metadata is: in an external ZooKeeper, or in the embedded one, which also replaces a single
KRaft node.

Without `zookeeper.connect`, other ZooKeeper settings are rejected, and so are the logs of a cluster that had an
external ZooKeeper.
"""

from __future__ import annotations

from odradek.container.configuration.listeners import PROTOCOL_MAP, name_of
from odradek.container.plan import Plan, RefusedError, items
from odradek.controller.feature_levels import KAFKA4

_CONNECT = "zookeeper.connect"
_USE_ZOOKEEPER = "Odradek has no KRaft mode: set KAFKA_ZOOKEEPER_CONNECT and remove the KRaft settings"
_KRAFT_KEYS = (
    "broker.heartbeat.interval.ms",
    "broker.session.timeout.ms",
    "controller.listener.names",
    "controller.quorum.",
    "early.start.listeners",
    "metadata.",
    "process.roles",
    "sasl.mechanism.controller.protocol",
)
_CLUSTER_IDS = ("CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID")
_KRAFT_AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
_ZOOKEEPER_AUTHORIZER = "kafka.security.authorizer.AclAuthorizer"


def choose(plan: Plan) -> None:
    settings = plan.settings
    roles = items(settings.get("process.roles", ""))
    asks_for_kraft = bool(roles) or plan.flag("KAFKA_ENABLE_KRAFT", default=False)
    if settings.get(_CONNECT, "").strip():
        if roles:
            raise RefusedError(f"both process.roles and {_CONNECT} are set. {_USE_ZOOKEEPER}")
        return
    if asks_for_kraft or settings.get("controller.quorum.voters", "").strip():
        _check_single_node(plan, roles)
        _replace_kraft(plan)
        plan.is_kraft = True
        plan.add_defaults({"odradek.initial.features": KAFKA4})  # its clients may expect Kafka 4
        plan.notes.append(
            "this is a single-node KRaft configuration. Odradek has no KRaft mode, so it runs one broker on the "
            "embedded ZooKeeper instead; the controller listener is not opened and no other node can join"
        )
    elif hints := [name for name in (*settings, *plan.variables) if _suggests_zookeeper(name)]:
        raise RefusedError(f"{hints[0]} is set, but {_CONNECT} is missing or empty; set KAFKA_ZOOKEEPER_CONNECT")
    else:
        plan.notes.append(f"{_CONNECT} is not set: running one broker on the embedded ZooKeeper")
    plan.embedded = True
    plan.cluster_id = next(filter(None, map(plan.variable, _CLUSTER_IDS)), None)
    plan.settings = {key: value for key, value in plan.settings.items() if not key.startswith("zookeeper.")}
    plan.settings[_CONNECT] = "127.0.0.1"  # never dialled: the server is on a Unix socket
    plan.add_defaults({} if "node.id" in plan.settings else {"broker.id": "1"})
    plan.add_defaults({"broker.id.generation.enable": "false"} if _node_id(plan) != "-1" else {})


def _suggests_zookeeper(name: str) -> bool:
    """Whether a variable's name looks like an attempt to configure ZooKeeper.

    A misspelt or empty address must not turn the brokers of one cluster into separate clusters.
    """
    is_a_port = name in ("ZOOKEEPER_PORT", "ZK_PORT")
    return name.lower().removeprefix("kafka_").startswith(("zoo", "zk_", "zk.")) and not is_a_port


def _node_id(plan: Plan) -> str:
    return plan.settings.get("node.id", plan.settings.get("broker.id", "")).strip()


def _check_single_node(plan: Plan, roles: list[str]) -> None:
    if roles and set(roles) != {"broker", "controller"}:
        raise RefusedError(
            f"process.roles={','.join(roles)} is part of a KRaft cluster of several nodes. {_USE_ZOOKEEPER}"
        )
    voters = items(plan.settings.get("controller.quorum.voters", ""))
    servers = items(plan.settings.get("controller.quorum.bootstrap.servers", ""))
    initial = items(plan.variable("KAFKA_INITIAL_CONTROLLERS"))
    if (count := max(len(voters), len(servers), len(initial))) > 1:
        raise RefusedError(f"the KRaft quorum has {count} controllers. {_USE_ZOOKEEPER}")
    for voter in (each.partition("@")[0].strip() for each in (*voters, *initial)):
        if not _node_id(plan):
            plan.settings["node.id"] = voter
        if voter != _node_id(plan):
            raise RefusedError(f"the KRaft controller is node {voter}, not this node. {_USE_ZOOKEEPER}")
    if servers and not voters and not initial and not _is_own_address(plan, servers[0]):
        raise RefusedError(f"the KRaft controller at {servers[0]} may be another node. {_USE_ZOOKEEPER}")


def _is_own_address(plan: Plan, server: str) -> bool:
    listeners = items(f"{plan.settings.get('listeners', '')},{plan.settings.get('advertised.listeners', '')}")
    hosts = {each.partition("://")[2].rpartition(":")[0] for each in listeners}
    return server.rpartition(":")[0] in {*hosts, "localhost", "127.0.0.1", plan.variable("HOSTNAME")}


def _replace_kraft(plan: Plan) -> None:
    controllers = {name.upper() for name in items(plan.settings.get("controller.listener.names", "CONTROLLER"))}
    dropped = (*_KRAFT_KEYS, *(f"listener.name.{name.lower()}." for name in controllers))
    settings = plan.settings = {key: value for key, value in plan.settings.items() if not key.startswith(dropped)}
    for key in ("listeners", "advertised.listeners", PROTOCOL_MAP):
        if key in settings:
            settings[key] = ",".join(item for item in items(settings[key]) if name_of(item) not in controllers)
            if not settings[key] and key == "listeners":
                raise RefusedError("listeners has only the KRaft controller listener; add one for clients")
            if not settings[key]:
                del settings[key]
    if settings.get("authorizer.class.name", "").strip() == _KRAFT_AUTHORIZER:
        settings["authorizer.class.name"] = _ZOOKEEPER_AUTHORIZER

"""The console of one broker."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.console.access import Doorkeeper
from odradek.broker.console.api import acls, brokers, clients, consumers, groups, quotas, topics, transactions
from odradek.broker.console.api.ages import RememberedAges
from odradek.broker.console.api.changes import CHANGES
from odradek.broker.console.api.once import Once
from odradek.broker.console.api.originals import Originals
from odradek.broker.console.api.produce import MAX_RECORD_BYTES, RecordProducer
from odradek.broker.console.api.records import RecordBrowser
from odradek.broker.console.calls import Calls
from odradek.broker.console.clients import Clients
from odradek.broker.console.internals.controller_trail import ControllerTrail
from odradek.broker.console.internals.sampling import Sampler, Sources
from odradek.broker.console.internals.stream import Internals
from odradek.broker.console.records.budget import Budget
from odradek.broker.console.room import Console, Reader
from odradek.broker.console.schemas.config import configured_worker
from odradek.network.version import VERSION

if TYPE_CHECKING:
    from collections.abc import Sequence

    from odradek.broker.config.kafka_config import KafkaConfig
    from odradek.broker.console.internals.requests import RequestWatch
    from odradek.broker.requests.context import BrokerContext
    from odradek.controller.controller import Controller
    from odradek.controller.zk.znodes.payloads import EndPoint
    from odradek.network.server.socket_server import SocketServer
    from odradek.timer.purgatory import DelayedOperation, Purgatory

READERS: dict[str, Reader] = {
    "overview": brokers.overview,
    "broker": brokers.broker,
    "topics": topics.topics,
    "topic": topics.topic,
    "consumers": consumers.consumers,
    "partitions": topics.partitions,
    "sizes": topics.sizes,
    "record-counts": topics.record_counts,
    "groups": groups.groups,
    "lags": groups.lags,
    "transactions": transactions.transactions,
    "transaction": transactions.transaction,
    "clients": clients.clients,
    "acls": acls.acls,
    "quotas": quotas.quotas,
}
"""What is asked with GET."""


class Parts(Protocol):
    """What the console needs of its broker; all but the first three are there once it has client endpoints."""

    config: KafkaConfig
    context: BrokerContext
    request_watch: RequestWatch
    socket_server: SocketServer
    controller: Controller

    def client_endpoints(self) -> Sequence[EndPoint]: ...

    def active_faults(self) -> list[str] | None: ...

    def fault_changes(self) -> dict[str, Reader]: ...


def make_console(parts: Parts) -> Console:
    """Build the console of a broker, which need not serve yet. Raises `ConfigError` for invalid settings."""
    config, context = parts.config, parts.context
    hosts = [config.get_str("odradek.http.host"), *config["odradek.console.hosts"]]
    try:
        others = dict(peers(config["odradek.console.peers"]))
    except ValueError as error:
        raise ConfigError(f"odradek.console.peers: {error}") from None
    listener = config["odradek.console.listener"]
    if listener is not None and listener.upper() not in {each.listener_name for each in config.advertised_listeners}:
        raise ConfigError(f"odradek.console.listener: {listener} is not one of the advertised listeners")
    writes = config.get_bool("odradek.console.write")
    schemas, registry = configured_worker(config), None
    has_authorizer = bool(config["authorizer.class.name"])
    if schemas is not None:
        from odradek.broker.console.api.schemas import Schemas

        registry = Schemas(schemas, has_authorizer=has_authorizer)

    def facts() -> dict[str, Any]:
        return {
            "broker": config.broker_id,
            "version": VERSION,
            "write": writes,
            "peers": others,
            "max_record_bytes": MAX_RECORD_BYTES,
            "authorizer": has_authorizer,
            "schema_registry": schemas is not None,
            **({} if (faults := parts.active_faults()) is None else {"faults": faults}),
        }

    budget = Budget()
    producer = RecordProducer(context.clock, context.chance, budget, registry)
    originals = Originals(context.clock, budget, producer)
    browser = RecordBrowser(context.clock, schemas, budget, registry)
    posts: dict[str, Reader] = {"records": browser.browse, "export-records": originals.export}
    if writes:
        changes = {**CHANGES, "produce-record": producer.produce, "resend-record": originals.resend}
        once = Once()
        posts |= {name: once.only(make) for name, make in (changes | parts.fault_changes()).items()}
        posts["produce-ticket"] = producer.ticket
    console = Console(
        Doorkeeper(config.get_str("odradek.console.access"), hosts),
        Clients(config, context.clock, parts.client_endpoints),
        Calls(context.workers),
        context.clock,
        context.chance,
        facts,
        READERS | {"group": partial(groups.group, RememberedAges())},
        posts,
    )
    context.revocations.listeners.append(console.revoke)
    if schemas is not None:
        console.on_close(schemas.close)
    if registry is not None:
        registry.add_to(console)
    internals = Internals(console, lambda: _sampler(parts), context.clock)
    console.add("internals", internals.handle)
    console.add("internals-allowed", internals.allowed)
    return console


def _sampler(parts: Parts) -> Sampler | None:
    if not parts.client_endpoints():
        return None
    context = parts.context
    delayed = context.replica_manager.delayed

    def purgatories() -> list[Purgatory[DelayedOperation]]:
        return [
            delayed.produce,
            delayed.fetch,
            *(() if delayed.share_fetch is None else (delayed.share_fetch,)),
            delayed.delete_records,
            delayed.elect_leader,
            *context.group_coordinator.purgatories,
            context.topic_admin.purgatory,
        ]

    return Sampler(
        Sources(
            context.clock,
            context.metrics,
            parts.socket_server,
            context.replica_manager,
            purgatories,
            ControllerTrail(parts.controller, context.clock),
            parts.request_watch,
        )
    )


def peers(items: Sequence[str]) -> list[tuple[int, str]]:
    """`ID=URL` items: where the consoles of other brokers are. Raises ValueError."""
    found = []
    for item in items:
        number, _, url = item.partition("=")
        if not number.strip().isdigit() or not url.strip().startswith(("http://", "https://")):
            raise ValueError(f"{item!r} is not ID=URL")
        found.append((int(number), url.strip()))
    return found

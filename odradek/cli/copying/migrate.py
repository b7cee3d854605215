"""``odradek migrate``: move topics from Kafka with their offsets, keep a standby, and switch to it."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import click

from odradek.cli.connection.client import F, bootstrap_option, cluster, command_profile, failures_reported
from odradek.cli.connection.other_cluster import OtherCluster, other_cluster, other_cluster_options
from odradek.cli.copying.options import (
    ask,
    audience_of,
    from_any_thread,
    gap_option,
    replication_option,
    risky_option,
    selection_options,
    wait_option,
)
from odradek.cli.copying.standby_port import Watch, port_options, serving
from odradek.cli.schemas.registry_options import (
    SOURCE_PASSWORD_VARIABLE,
    admin_of,
    chosen_registry,
    given,
    kept_option,
    opened,
    registry_options,
)
from odradek.cli.terminal.copy_progress import throttle_option
from odradek.cli.terminal.option_types import MAX_TIMEOUT_MS, Milliseconds
from odradek.cli.terminal.output import item, note, warn
from odradek.cli.terminal.plans import plan_text
from odradek.cli.terminal.signals import Interrupts
from odradek.client.admin.origins import is_odradek
from odradek.client.admin.topics import REGISTRY_TOPICS
from odradek.client.errors import CommandError
from odradek.cluster_file.edits import Drift
from odradek.copying.inventory.plan import Plan, Request, Standing
from odradek.copying.migration.finishing import CLOSING_WAIT_MS, Outcome, finish, give_up, open_without_source, switch
from odradek.copying.migration.moving import Migration
from odradek.copying.migration.standby import PART_NAMES, Standby, Status
from odradek.copying.results import WAIT_MS
from odradek.copying.selection import Selection
from odradek.copying.subjects import skip_ids
from odradek.copying.transfer import Transfer
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.registry_keys import with_client_file
from odradek.reporting.plurals import counted
from odradek.schemas.errors import RegistryError
from odradek.schemas.registry.admin import RegistryAdmin
from odradek.timer.clock import Clock

_NEEDS = {
    "without_source": ("finish",),
    "close_source": ("finish",),
    "gap": ("without_source",),
    "without_target": ("give_up",),
    "reclaim": ("once", "finish", "dry_run"),
}
"""Each of these options needs one of those. A command that follows is never given the right to close a topic."""
_ENDING = ("dry_run", "once", "finish", "give_up")
_EXCLUSIVE = (_ENDING, ("without_source", "close_source"), ("without_source", "reclaim"))


@dataclass(frozen=True)
class _Order:
    """The options that say what to do, and the profiles or addresses of the clusters."""

    source_name: str | None
    target_name: str
    dry_run: bool
    once: bool
    finish: bool
    quiet_ms: int
    close_source: bool
    without_source: bool
    gap: int
    give_up: bool
    without_target: bool
    reclaim: bool
    force: bool
    allow_risky: bool
    wait_ms: int | None
    replication_factor: int | None
    throttle: int | None
    http_port: int | None
    http_host: str | None
    http_password_file: str | None

    def __post_init__(self) -> None:
        for names in _EXCLUSIVE:
            if sum(getattr(self, each) for each in names) > 1:
                raise CommandError(f"give only one of {_options(names, 'and')}", exit_code=2)
        for name, needed in _NEEDS.items():
            if getattr(self, name) and not any(getattr(self, each) for each in needed):
                raise CommandError(f"{_options([name], '')} needs {_options(needed, 'or')}", exit_code=2)
        for name in ("http_host", "http_password_file"):
            if getattr(self, name) is not None and self.http_port is None:
                raise CommandError(f"{_options([name], '')} needs --http-port", exit_code=2)
        if self.http_port is not None and not self.follows:
            raise CommandError(f"--http-port cannot be combined with {_options(_ENDING, 'or')}", exit_code=2)

    @property
    def follows(self) -> bool:
        return not any(getattr(self, each) for each in _ENDING)

    def named(self, text: str) -> str:
        """Add to a message which clusters the source and the target are."""
        return f"{text} [{f'source: {self.source_name}, ' * bool(self.source_name)}target: {self.target_name}]"

    def ask(self, drifts: list[Drift]) -> None:
        note(f"These changes are for {self.source_name if self.give_up else self.target_name}:")
        ask(drifts, allow_risky=self.allow_risky, force=self.force)

    @contextlib.contextmanager
    def naming_errors(self) -> Iterator[None]:
        try:
            yield
        except CommandError as error:
            error.args = (self.named(str(error)),)
            raise


def _options(names: Collection[str], conjunction: str) -> str:
    *first, last = (f"--{name.replace('_', '-')}" for name in names)
    return f"{', '.join(first)} {conjunction} {last}" if first else last


def _schema_options(function: F) -> F:
    password = f"The password is read from {SOURCE_PASSWORD_VARIABLE}."
    own = (
        kept_option("--from-registry", metavar="URL", help="The source's schema registry. It is only read."),
        kept_option("--from-registry-user", metavar="NAME", help=f"User for the source's registry. {password}"),
        kept_option("--from-registry-ca", metavar="FILE", help="PEM file with the authority of the source's registry."),
        kept_option("--no-schemas", is_flag=True, help="Leave out the schema registry."),
    )
    return registry_options(function, "The target's schema registry.", *own, metavar="URL", contexts=False)


@click.command("migrate")
@other_cluster_options("--from", "source")
@selection_options
@click.option("--dry-run", is_flag=True, help="Show the plan, with the risks that --finish would ask about, and stop.")
@click.option("--once", is_flag=True, help="Copy what the source has now, and stop.")
@click.option("--finish", is_flag=True, help="Copy the rest and open the topics to producers, if the source is quiet.")
@click.option(
    "--quiet-ms",
    type=Milliseconds(0, MAX_TIMEOUT_MS),
    default=6_000,
    show_default=True,
    help="With --finish: for how long nothing may be written or committed at the source.",
)
@click.option("--close-source", is_flag=True, help="With --finish: close an Odradek source's topics to producers.")
@click.option(
    "--without-source", is_flag=True, help="With --finish, if the source is lost: open the copies as they are."
)
@gap_option("With --without-source: ")
@click.option("--give-up", is_flag=True, help="Open the source's topics that an interrupted switch has closed.")
@click.option("--without-target", is_flag=True, help="With --give-up, if the target is lost: do not contact it.")
@click.option("--reclaim", is_flag=True, help="Make the target's open topics and stale copies follow the source again.")
@click.option("--force", is_flag=True, help="With --reclaim: do not ask before a topic is closed.")
@risky_option
@wait_option("For how long to wait for open transactions. Default: 20m with --once, and 10s when topics are closed.")
@replication_option
@throttle_option
@port_options
@_schema_options
@bootstrap_option
def command(
    other_servers: str | None,
    other_profile: str | None,
    other_config: Path | None,
    topics: tuple[str, ...],
    excluded: tuple[str, ...],
    bootstrap_server: str,
    **options: Any,
) -> None:
    """Move topics, groups, ACLs, quotas and schemas from Odradek or Kafka 2.4 or later, and keep every offset.

    It follows the source until it is interrupted, so the target can be a standby. The copies reject producers until the
    command is run with --finish. Only --close-source and --give-up write to the source. After any failure, run the
    command again to continue. A topic that fails is named, the others go on, and the exit code is 1.
    """
    order = _Order(other_profile or other_servers, command_profile() or bootstrap_server, **options)
    selection = Selection.of(topics, excluded)
    if order.without_source:
        with cluster(bootstrap_server) as target, order.naming_errors():
            outcome = open_without_source(target, selection, order.gap, order.ask, lambda it: note(order.named(it)))
            return _conclude(order, outcome, _skip_schema_ids(target))
    if (other := other_cluster("--from", other_servers, other_profile, other_config)) is None:
        raise CommandError("--from is required, unless --finish --without-source is given", exit_code=2)
    order = replace(order, source_name=other_profile or other.servers)
    with other.client() as source, cluster(bootstrap_server) as target, _watched(source.clock, order) as watch:
        with other.failures_reported():
            listed = source.metadata()
            if order.close_source and not is_odradek(source):
                raise CommandError("--close-source needs a source that runs Odradek", exit_code=2)
        if not order.without_target and listed.cluster_id and listed.cluster_id == target.metadata([]).cluster_id:
            raise CommandError(f"the source and the target are the same cluster, {listed.cluster_id}", exit_code=2)
        with order.naming_errors(), failures_reported(f"{other.servers},{bootstrap_server}"):
            if order.give_up:
                return _reopen(order, give_up(source, None if order.without_target else target, selection, order.ask))
            try:
                _migrate(source, target, _registries(other, listed.topics), selection, order, watch)
            except RegistryError as error:
                raise CommandError(f"cannot copy the schemas: {error}") from None


@contextlib.contextmanager
def _watched(clock: Clock, order: _Order) -> Iterator[Watch]:
    watch, port = Watch(clock, order.named), order.http_port
    with contextlib.nullcontext() if port is None else serving(watch, port, order.http_host, order.http_password_file):
        yield watch


def _registries(other: OtherCluster, topics: Collection[str]) -> tuple[RegistryAdmin, RegistryAdmin] | None:
    """Return the registries of the source, which has these topics, and of the target, if schemas are moved."""
    if given("no_schemas"):
        return None
    password, settings = os.environ.get(SOURCE_PASSWORD_VARIABLE), other.settings
    login = {"user": given("from_registry_user"), "password": password, "ca": given("from_registry_ca")}
    try:
        place, login = with_client_file(given("from_registry"), login, settings.of_file)
    except ValueError as error:
        raise CommandError(f"{settings.source}: {error}", exit_code=2) from None
    if place is not None:
        return admin_of(opened(place, "--from-registry", login)), admin_of(chosen_registry("a move with schemas"))
    if any(each in topics for each in REGISTRY_TOPICS):
        raise CommandError("the source has a schema registry; give --from-registry or --no-schemas", exit_code=2)
    return None


def _skip_schema_ids(target: ClusterClient) -> list[str]:
    """Keep the target's registry from assigning the lost source's last ids again. Returns why that has failed."""
    if given("no_schemas") or target.metadata().topics.keys().isdisjoint(REGISTRY_TOPICS):
        return []
    try:
        registry = chosen_registry("skipping them")
    except CommandError as error:
        warn(f"the registry may assign the source's last schema ids again; {error}")
        return []
    try:
        skip_ids(admin_of(registry))
    except RegistryError as error:
        return [f"the registry may assign the source's last schema ids again, so repeat the command: {error}"]
    return []


def _migrate(
    source: ClusterClient,
    target: ClusterClient,
    registries: tuple[RegistryAdmin, RegistryAdmin] | None,
    selection: Selection,
    order: _Order,
    watch: Watch,
) -> None:
    theirs, ours = registries or (None, None)
    request = Request(
        is_move=True,
        is_partial=selection.is_partial,
        opens=order.finish or order.dry_run,
        follows=order.follows,
        replication_factor=order.replication_factor,
        allow_risky=order.allow_risky,
        reclaims=order.reclaim,
    )
    closing_ms, results_ms = (CLOSING_WAIT_MS, WAIT_MS) if order.wait_ms is None else (order.wait_ms, order.wait_ms)
    with audience_of("Copying", target.clock, _tell_change, order.ask) as plain:
        audience = replace(plain, warn=lambda text: plain.warn(order.named(text)))
        transfer = Transfer(target, ours, request, audience, order.throttle or 0)
        migration = Migration(source, theirs, selection, transfer, without_schemas=given("no_schemas"))
        plan, problems = migration.survey(), list[str]()
        _name_what_stays(order, plan, selection)
        if order.dry_run:
            return _show(order, plan)
        if order.close_source:
            return _conclude(order, switch(migration, plan, closing_ms))
        plan = migration.take_up(plan, closing_ms)
        if order.finish:
            return _conclude(order, finish(migration, plan, order.quiet_ms))
        if order.once:
            problems = migration.copy_once(plan, results_ms)
            failures = plan.refused | migration.copier.failures
            _show_lag(migration.lags(migration.read_source(), plan.admitted - failures.keys()))
        else:
            note(order.named("Following the source. When its applications have stopped, run this with --finish."))
            status = _follow(standby := Standby(migration, plan, from_any_thread(_show_lag)), watch)
            plan, failures = standby.plan, dict(status.failures)
            problems = [
                f"the {PART_NAMES[it]} are behind: {why}" for it, why in status.problems.items() if plan.admitted
            ]
    return _conclude(order, Outcome(plan.topics_that_are(Standing.DONE), failures), problems)


def _follow(standby: Standby, watch: Watch) -> Status:
    """Copy until a signal comes, or every topic has been opened."""
    watch.status = lambda: standby.status
    with contextlib.suppress(KeyboardInterrupt), Interrupts().caught():
        standby.run()
    if not (status := standby.status).problems:
        standby.migration.note_progress()
    return status


def _name_what_stays(order: _Order, plan: Plan, selection: Selection) -> None:
    lacks = list(plan.lacks.values())
    if selection.is_partial:
        lacks.append("quotas, and ACLs on anything but these topics: a run without --topic copies them")
    for each in lacks:
        item(order.named(f"Not moved: {each}."), {"event": "not-moved", "what": each})


def _show(order: _Order, plan: Plan) -> None:
    for name in sorted(plan.admitted):
        item(f"Would move topic {name}.", {"event": "planned", "topic": name})
    for each in plan.drifts:
        item(plan_text([each]), {"event": "change", **each._asdict(), "risk": each.risk or None})
    for text in plan.notes:
        warn(order.named(text))
    _conclude(order, Outcome(plan.topics_that_are(Standing.DONE), plan.refused))


def _tell_change(change: Drift) -> None:
    item(str(change), {"event": "changed", "change": str(change)})


def _show_lag(lags: Mapping[str, int]) -> None:
    text = f"The lag is {counted(sum(lags.values()), 'offset')} in {counted(len(lags), 'topic')}"
    most = f", and largest in {max(lags, key=lambda name: lags[name])}" if len(lags) > 1 and any(lags.values()) else ""
    item(f"{text}{most}.", {"event": "lag", "lag": sum(lags.values()), "topics": dict(lags)})


def _reopen(order: _Order, outcome: Outcome) -> None:
    for name in sorted(outcome.opened):
        text = order.named(f"Topic {name} is open to producers at the source again.")
        item(text, {"event": "reopened", "topic": name})
    if outcome.failures:
        raise CommandError(
            "; ".join(f"topic {name} is not opened: {it}" for name, it in sorted(outcome.failures.items()))
        )
    if not outcome.opened:
        note(order.named("The source has no closed topic."))


def _conclude(order: _Order, outcome: Outcome, problems: Collection[str] = ()) -> None:
    for name in sorted(outcome.opened):
        text = f"Topic {name} has moved, and is open to producers on {order.target_name}."
        item(text, {"event": "opened", "topic": name})
    failures = [f"topic {name} is not moved: {reason}" for name, reason in sorted(outcome.failures.items())]
    if failed := [*failures, *problems]:
        raise CommandError("; ".join(failed))

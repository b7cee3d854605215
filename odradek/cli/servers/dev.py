"""``odradek dev``: a local cluster of real processes in the foreground or detached."""

from __future__ import annotations

import contextlib
import os
import secrets
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any

import click

from odradek.broker.config.honoured import unknown_keys
from odradek.cli.servers.dev_events import EVENTS
from odradek.cli.servers.dev_faults import faults
from odradek.cli.servers.dev_running import logs, status, stop
from odradek.cli.servers.server import LOG_LEVELS
from odradek.cli.terminal.option_types import Milliseconds
from odradek.cli.terminal.output import warn
from odradek.client.errors import CommandError
from odradek.dev.children.stop_request import StopRequest
from odradek.dev.cluster.brokers import HOST, KAFKAS_SHARE_GROUPS, QUICK_RESTARTS, READY_TIMEOUT_MS
from odradek.dev.cluster.console_sockets import FIRST_PORT, bind_consoles
from odradek.dev.cluster.container_listener import DOCKER, ContainerListeners
from odradek.dev.cluster.data_directory import refuse_to_open
from odradek.dev.cluster.registry import DEFAULT_PORT, NEEDS_EXTRA, RegistrySockets, is_installed
from odradek.dev.cluster.topics import InitialTopic
from odradek.dev.control.protocol import ControlServer
from odradek.dev.control.steering import Steering
from odradek.dev.discovery.channel import publish
from odradek.dev.discovery.detach import READY, DetachedOutput, start_detached
from odradek.dev.discovery.running import TEMPORARY_PREFIX, RunningCluster, is_asked_to_stop, noted, running_clusters
from odradek.dev.ports import free_ports, is_listening
from odradek.dev.supervisor import DEFAULT, JAVA, PLAINTEXT, PROTOCOLS, SECURE, Plan, Supervisor
from odradek.network.inputs.directories import checked_option
from odradek.platform.compiled import slower_notice
from odradek.platform.files import temporary_directory
from odradek.reporting.plurals import counted
from odradek.timer.clock import SystemClock

TOKEN = "ODRADEK_CONTROL_TOKEN"
_LOOK_MS = 500


@click.group("dev", invoke_without_command=True, subcommand_metavar="[COMMAND [ARGS]...]")
@click.option("--brokers", default=3, show_default=True, type=click.IntRange(1, 32), help="Number of brokers.")
@click.option(
    "--port",
    default=9092,
    show_default=True,
    type=click.IntRange(0, 65535),
    help="Port of the first broker; 0 selects free ports.",
)
@click.option(
    "--data-dir",
    type=click.Path(path_type=Path, file_okay=False),
    callback=checked_option,
    help="Directory for persistent data. Default: a temporary directory.",
)
@click.option("--zookeeper", metavar="HOST:PORT", help="Use this ZooKeeper instead of starting one.")
@click.option("--java", is_flag=True, help="Run Apache ZooKeeper instead of the embedded server.")
@click.option("--restart", is_flag=True, help="Restart a broker or schema registry that exits.")
@click.option("--secure", is_flag=True, help=f"{SECURE} with users admin, alice and bob, and ACLs.")
@click.option(
    "--security",
    type=click.Choice(PROTOCOLS),
    help="Use this security protocol. With SASL, the users and ACLs are those of --secure. Only an explicit "
    f"{PLAINTEXT} opens a secured --data-dir without logins.  [default: {PLAINTEXT}]",
)
@click.option("--override", multiple=True, metavar="KEY=VALUE", help="Set a broker config on all brokers. Repeatable.")
@click.option(
    "--log-level",
    default="INFO",
    show_default=True,
    type=click.Choice(LOG_LEVELS, case_sensitive=False),
    help="Log level of the brokers.",
)
@click.option(
    "--topic", multiple=True, metavar="NAME[:PARTITIONS[:RF]]", help="Create this topic at the start. Repeatable."
)
@click.option(
    "--cluster-file",
    "-f",
    multiple=True,
    metavar="FILE",
    help="Apply this file of `odradek apply` at the start. Replicas are capped at the brokers, and missing passwords "
    "are invented. Repeatable.",
)
@click.option(
    "--containers",
    is_flag=False,
    flag_value=DOCKER,
    metavar="[ADDRESS]",
    help="Also listen for Docker containers on this machine, or on this IPv4 address for another container engine.",
)
@click.option(
    "--registry-port",
    type=click.IntRange(0, 65535),
    help="Port of the schema registry; 0 selects a free port. Adds the registry's URL to the `ready:` line.  "
    f"[default: {DEFAULT_PORT}]",
)
@click.option("--no-registry", is_flag=True, help="Run without a schema registry.")
@click.option(
    "--tiered-storage",
    is_flag=True,
    help="Enable tiered storage, with a folder in the data directory unless --override sets odradek.remote.store.",
)
@click.option("--detach", "-d", is_flag=True, help="Run in the background, and return when the cluster is ready.")
@click.option("--detached", is_flag=True, hidden=True)
@click.option("--for-terminal", is_flag=True, hidden=True)
@click.option("--control", is_flag=True, hidden=True)
@click.option("--ready-timeout-ms", default=READY_TIMEOUT_MS, type=Milliseconds(0), hidden=True)
@click.pass_context
def command(context: click.Context, /, detach: bool, **options: Any) -> None:
    """Run a local cluster until Ctrl-C, SIGTERM or `odradek dev stop`. A `ready:` line is printed once it is up."""
    if context.invoked_subcommand is not None:
        if _arguments(context) or detach:
            raise CommandError(f"options go after `dev {context.invoked_subcommand}`, not before it", exit_code=2)
    elif detach:
        code, output, errors = start_detached(_arguments(context) + ["--for-terminal"] * sys.stdout.isatty())
        click.echo(errors, nl=False, err=True)
        click.echo(output, nl=False)
        if code:
            sys.exit(code)
        if sys.stdout.isatty():
            click.echo("Running in the background: see `odradek dev status`, `dev logs` and `dev stop`.")
    else:
        _start(**options)


for _each in (status, logs, stop, faults, *EVENTS):
    command.add_command(_each)


def _arguments(context: click.Context) -> list[str]:
    """The options that were given, without --detach."""
    found = []
    for option in context.command.params:
        name = str(option.name)
        if name != "detach" and context.get_parameter_source(name) is click.core.ParameterSource.COMMANDLINE:
            value = context.params[name]
            values = value if isinstance(value, tuple) else [value]
            found += [option.opts[0] if each is True else f"{option.opts[0]}={each}" for each in values]
    return found


def _start(
    brokers: int,
    port: int,
    data_dir: Path | None,
    zookeeper: str | None,
    java: bool,
    restart: bool,
    secure: bool,
    security: str | None,
    override: tuple[str, ...],
    log_level: str,
    topic: tuple[str, ...],
    cluster_file: tuple[str, ...],
    containers: str | None,
    registry_port: int | None,
    no_registry: bool,
    tiered_storage: bool,
    detached: bool,
    for_terminal: bool,
    control: bool,
    ready_timeout_ms: int,
) -> None:
    ensemble = _zookeeper(zookeeper, java=java)
    security = _protocol(security, None if control else data_dir, secure=secure)
    _check_ports(port, brokers, registry_port, no_registry=no_registry)
    settings, topics = _settings(override), [InitialTopic.parse(each, brokers) for each in topic]
    _refuse_a_second(range(port, port + brokers) if port else range(0), data_dir)
    # `dev stop` returns when the note in `outermost` is gone, so the temporary directory is removed first.
    with contextlib.ExitStack() as outermost, contextlib.ExitStack() as stack:
        temporary = stack.enter_context(temporary_directory(TEMPORARY_PREFIX))
        ports = [port + n for n in range(brokers)] if port else free_ports(brokers)
        listeners = (
            None if containers is None else ContainerListeners.plan(containers, ports, settings, fixed=bool(port))
        )
        registry, by_default = None, not (no_registry or control) and registry_port is None
        if registry_port is not None or (by_default and is_installed()):
            registry = stack.enter_context(contextlib.closing(_bind_registry(registry_port, port, ports, listeners)))
        consoles = [] if control else bind_consoles(ports, settings, FIRST_PORT if port else None)
        plan = Plan(
            ports=ports,
            directory=data_dir or Path(temporary),
            zookeeper=ensemble,
            keeps_data=data_dir is not None,
            restarts=restart,
            settings=(KAFKAS_SHARE_GROUPS if control else _for_people(settings)) | settings,
            log_level=log_level.upper(),
            security=security,
            ready_timeout_ms=ready_timeout_ms,
            consoles=[stack.enter_context(each) for each in consoles],
            topics=topics,
            containers=listeners,
            registry=registry,
            restarts_registry=restart or control,
            tiered_storage=tiered_storage,
            shares_zookeeper=control,
        )
        plan = _with_files(plan, cluster_file, no_registry=no_registry)
        if control:
            from odradek.dev.control.controlled import ControlledCluster

            ControlledCluster(plan, SystemClock(), os.environ.pop(TOKEN), _tell).run()
        else:
            for line in unknown_keys(settings):
                warn(f"--override {line}")
            output = stack.enter_context(DetachedOutput()) if detached else None
            _run(plan, temporary, outermost, output, registry_by_default=by_default, for_terminal=for_terminal)


def _zookeeper(address: str | None, *, java: bool) -> str:
    if address and java:
        raise CommandError("--zookeeper cannot be combined with --java", exit_code=2)
    return address or (JAVA if java else DEFAULT)


def _for_people(settings: dict[str, str]) -> dict[str, str]:
    """The defaults of a cluster that no program steers. Its console may write, unless other machines can reach it."""
    is_public = settings.get("odradek.console.access", "").strip() == "any"
    return QUICK_RESTARTS | ({} if is_public else {"odradek.console.write": "true"})


def _with_files(plan: Plan, files: tuple[str, ...], *, no_registry: bool) -> Plan:
    if not files:
        return plan
    from odradek.cluster_file.reading import read_files
    from odradek.dev.cluster.declared import declared_passwords, needs_tiering

    declaration = read_files(files)
    if declaration.subjects and no_registry:
        warn("the schemas of the cluster files are left out, because of --no-registry")
        declaration = replace(declaration, subjects={})
    passwords = declared_passwords(declaration) if plan.security.startswith("SASL") else {}
    is_tiered = plan.tiered_storage or needs_tiering(declaration)
    return replace(plan, declaration=declaration, passwords=passwords, tiered_storage=is_tiered)


def _protocol(security: str | None, data_dir: Path | None, *, secure: bool) -> str:
    if secure and security not in (None, PLAINTEXT, SECURE):
        raise CommandError(
            f"--secure means {SECURE}, which conflicts with {security}; omit it to use {security}", exit_code=2
        )
    protocol = SECURE if secure else security or PLAINTEXT
    if data_dir is not None and security != PLAINTEXT:
        refuse_to_open(data_dir, protocol)
    return protocol


def _check_ports(port: int, brokers: int, registry_port: int | None, *, no_registry: bool) -> None:
    if no_registry and registry_port is not None:
        raise CommandError("--no-registry cannot be combined with --registry-port", exit_code=2)
    if port + brokers > 65_536:
        raise CommandError(
            f"--port {port} is too high for {counted(brokers, 'broker')}: the highest port is 65535", exit_code=2
        )


def _refuse_a_second(ports: range, data_dir: Path | None) -> None:
    """Raise CommandError if a running dev cluster has one of these ports or this directory.

    Reading the notes also removes what other clusters have left behind. A note may come from another network namespace,
    so its port counts only if it is taken here.
    """
    for other in running_clusters():
        if data_dir is not None and other.directory and data_dir.resolve() == Path(other.directory).resolve():
            option = "--data-dir"
        elif any(each in ports and is_listening(HOST, each) for each in other.ports):
            option = "--port"
        else:
            continue
        raise CommandError(
            f"a dev cluster is already running at {other.bootstrap}; use it, stop it with "
            f"`odradek dev stop --port {other.ports[0]}`, or choose another {option}"
        )


def _bind_registry(
    given: int | None, first_port: int, ports: list[int], containers: ContainerListeners | None
) -> RegistrySockets:
    wanted = (DEFAULT_PORT if first_port else 0) if given is None else given
    sockets = RegistrySockets.bind(wanted, [*ports, *(containers.ports if containers else ())], containers)
    if given and sockets.port != given:
        warn(f"--registry-port {given} is not available; the schema registry uses port {sockets.port}")
    return sockets


def _settings(overrides: tuple[str, ...]) -> dict[str, str]:
    settings = {}
    for item in overrides:
        key, equals, value = item.partition("=")
        if not equals or not key.strip():
            raise CommandError(f"--override {item!r} is not KEY=VALUE", exit_code=2)
        settings[key.strip()] = value
    return settings


def _tell(text: str) -> None:
    click.echo(f"odradek: {text}", err=True)


def _more(supervisor: Supervisor, *, shows_console: bool, shows_password: bool, registry_by_default: bool) -> str:
    """What else is told of a cluster that serves; where the console is only to a person: programs read one line."""
    shows = supervisor.cluster.consoles and shows_console
    console = f"console: {supervisor.cluster.consoles[0]}\n" if shows else ""
    if shows_console and (registry := supervisor.registry) is not None:
        inside = f" (from containers: {registry.container_url})" if registry.container_url else ""
        console += f"schema registry: {registry.url}{inside}\n"
    elif shows_console and registry_by_default:
        console += f"{NEEDS_EXTRA}\n"
    if supervisor.security is None:
        return console
    from odradek.dev.security.client_texts import client_texts

    return console + client_texts(supervisor.security, supervisor.cluster.bootstrap, shows_password=shows_password)


def _run(
    plan: Plan,
    temporary: str,
    notes: contextlib.ExitStack,
    detached: DetachedOutput | None,
    *,
    registry_by_default: bool = False,
    for_terminal: bool = False,
) -> None:
    """A registry that the command line did not ask for leaves the `ready:` line as programs know it.

    `for_terminal` says that the output of a detached cluster is relayed to a terminal.
    """
    request = StopRequest()

    def goes_on() -> bool:
        request.wait(0)
        return not request.is_set

    supervisor = Supervisor(plan, SystemClock(), _tell, selector=request.selector)
    steering, token = Steering(supervisor, plan, SystemClock()), secrets.token_hex(16)
    control = ControlServer(token, request.selector)
    try:
        if not supervisor.start(goes_on):
            return
        if notice := slower_notice():  # the brokers say it only in their logs
            _tell(notice)
        publish(plan.directory, control.port, token)
        note = _note(plan, supervisor, temporary, is_detached=detached is not None)
        notes.enter_context(noted(note))
        for_terminal = for_terminal or sys.stdout.isatty()
        for_people = detached is not None or for_terminal
        more = _more(
            supervisor, shows_console=for_people, shows_password=for_terminal, registry_by_default=registry_by_default
        )
        addresses = f"bootstrap.servers={note.bootstrap} zookeeper.connect={note.zookeeper}"
        if plan.containers is not None:
            addresses += f" container.bootstrap.servers={plan.containers.bootstrap}"
        if (registry := supervisor.registry) is not None and not registry_by_default:
            addresses += f" schema.registry.url={registry.url}"
            addresses += f" container.schema.registry.url={registry.container_url}" if registry.container_url else ""
        click.echo(f"{READY}{addresses}\n{more}", nl=False)
        if detached is not None:
            detached.redirect()
        while not request.is_set and not is_asked_to_stop(note.pid):
            control.serve(request.wait(_LOOK_MS))
            control.answer_all(lambda asked, _: steering.answer(asked))
            supervisor.look()
            if supervisor.is_over:
                raise CommandError("all brokers have exited")
    finally:
        control.close()
        supervisor.stop()


def _note(plan: Plan, supervisor: Supervisor, temporary: str, *, is_detached: bool) -> RunningCluster:
    security, zookeeper_log = supervisor.security, supervisor.zookeeper_log
    return RunningCluster(
        os.getpid(),
        supervisor.cluster.bootstrap,
        supervisor.zookeeper_connect,
        temporary="" if plan.keeps_data else temporary,
        client_config=str(security.files(security.names[0]).java) if security else "",
        directory=str(plan.directory.absolute()),
        zookeeper_log=str(zookeeper_log.absolute()) if zookeeper_log else "",
        console=next(iter(supervisor.cluster.consoles), ""),
        detached=is_detached,
    )

"""The options and the client that all commands share that talk to a running cluster."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, TypeVar

import click

from odradek.cli.connection.client_keys import BOOTSTRAP
from odradek.cli.connection.client_settings import ClientSettings, parse_settings, read_settings
from odradek.cli.connection.lost_responses import warn_of_lost_response
from odradek.cli.connection.profiles import SERVERS, Found, find
from odradek.cli.terminal.option_types import MAX_TIMEOUT_MS, Milliseconds
from odradek.cli.terminal.output import output_option, prefer, warn
from odradek.client.cures import CURES, describe, unreachable
from odradek.client.errors import CommandError
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.protocol.errors import ApiError, ErrorCode, MissingFieldError, ProtocolError
from odradek.network.socket_wrappers import SocketWrapper
from odradek.timer.clock import SystemClock

F = TypeVar("F", bound=Callable[..., Any])

CLIENT_ID = "odradek-cli"
_COMMAND_CONFIG = "odradek.command-config"
_GIVEN = "odradek.given-settings"
_SETTINGS = "odradek.client-settings"
_PROFILE = "odradek.profile"
_NO_BROKER = "odradek.no-broker"
_TIMEOUT = "odradek.request.timeout.ms"
_RECONNECT_BACKOFF_MS = 50
# `topics create`, then the next command: a broker that is busy hears of the topic late.
TOPIC_PATIENCE_MS = 3_000


def bootstrap_option(function: F) -> F:
    """Add the options of `servers_option` and `output_option` to a command."""
    return output_option(servers_option(function))


def servers_option(function: F) -> F:
    """Add the options that name a cluster and its client settings to a command.

    The address is ``--bootstrap-server host:port[,host:port]``, or else what `profiles` says; with it goes
    ``--command-config FILE``. Every command that talks to a cluster gets its address here and its client from
    `cluster`, which finds the rest in the context.
    """
    function = click.option(
        "--profile",
        metavar="NAME",
        expose_value=False,
        is_eager=True,
        callback=_remember(_PROFILE),
        help="Connect to the cluster of this profile instead of --bootstrap-server.",
    )(function)
    function = click.option(
        "--request-timeout-ms",
        type=Milliseconds(1, MAX_TIMEOUT_MS),
        default=15_000,
        show_default=True,
        expose_value=False,
        callback=_remember_timeout,
        help="Time limit for each request to a broker, including retries.",
    )(function)
    function = click.option(
        "-X",
        "client_settings",
        multiple=True,
        metavar="KEY=VALUE",
        expose_value=False,
        is_eager=True,
        callback=_remember_settings,
        help="A client setting, by its Java or librdkafka name. Overrides the client file. Repeatable.",
    )(function)
    function = click.option(
        "--command-config",
        "-F",
        type=click.Path(exists=True, dir_okay=False, path_type=Path),
        envvar="ODRADEK_COMMAND_CONFIG",
        expose_value=False,
        is_eager=True,
        callback=_remember_config,
        help="Client file with Java or librdkafka keys: bootstrap.servers, security.protocol, sasl.*, ssl.*.",
    )(function)
    return click.option(
        "--bootstrap-server",
        "-b",
        metavar="HOST:PORT,...",
        callback=_address,
        help=f"Brokers to connect to.  [default: {SERVERS}, the profile file, the running `odradek dev`]",
    )(function)


def instead_of_brokers(context: click.Context, _: click.Parameter, value: Any) -> Any:
    """The callback of an eager option with which a command needs no bootstrap server."""
    if value is not None:
        context.meta[_NO_BROKER] = True
    return value


def _remember(name: str) -> Callable[[click.Context, click.Parameter, Any], None]:
    """A callback that keeps an option for `cluster`."""

    def remember(context: click.Context, _: click.Parameter, value: Any) -> None:
        context.meta[name] = value

    return remember


def _remember_config(context: click.Context, parameter: click.Parameter, file: Path | None) -> None:
    """The file of the line counts more than that of a profile, and that of the environment less."""
    said = context.get_parameter_source(str(parameter.name)) is click.core.ParameterSource.COMMANDLINE
    context.meta[_COMMAND_CONFIG] = (file, said)


def _remember_settings(context: click.Context, _: click.Parameter, items: tuple[str, ...]) -> None:
    if not context.resilient_parsing:
        context.meta[_GIVEN] = parse_settings(items)


def _remember_timeout(context: click.Context, parameter: click.Parameter, value: int) -> None:
    said = context.get_parameter_source(str(parameter.name)) is click.core.ParameterSource.COMMANDLINE
    context.meta[_TIMEOUT] = (value, said)


def _address(context: click.Context, _: click.Parameter, value: str | None) -> str | None:
    """Runs after the eager options that it reads, and before the command's own options get their defaults."""
    if context.resilient_parsing:  # a shell completes the line
        return value
    if _NO_BROKER in context.meta:
        if value:
            raise CommandError("--bootstrap-server cannot be combined with the ZooKeeper options", exit_code=2)
        return None
    profile: str | None = context.meta.get(_PROFILE)
    given: dict[str, str] = context.meta[_GIVEN]
    if profile and (value or BOOTSTRAP in given):
        other = "--bootstrap-server" if value else f"-X {BOOTSTRAP}"
        raise CommandError(f"{other} cannot be combined with --profile", exit_code=2)
    if given.get(BOOTSTRAP) == "":
        raise CommandError(f"-X {BOOTSTRAP} is empty; expected HOST:PORT,...", exit_code=2)
    own, said = context.meta[_COMMAND_CONFIG]
    read = functools.cache(functools.partial(_settings, given, own))  # a pipe can be read only once
    named = value or given.get(BOOTSTRAP)
    in_file = None if named or profile else read(own).get(BOOTSTRAP)
    found = Found(named) if named else find(profile, of_file=Found(in_file, own) if in_file else None)
    if found.output is not None:
        prefer(context, found.output)
    settings = read(own if said or (found.profile is None and own is not None) else found.command_config or own)
    if in_file and said and in_file != found.servers:
        warn(f"the environment names the cluster {found.servers}, so {BOOTSTRAP} in {own} is ignored")
    settings.apply(context)
    context.meta[_SETTINGS] = settings
    return found.servers


def _settings(given: dict[str, str], own: Path | None, file: Path | None) -> ClientSettings:
    if file is None:
        return ClientSettings(given)
    source = f"{'--command-config' if file is own else 'command-config'} {file}"
    return ClientSettings(given, read_settings(file, source), source)


@contextlib.contextmanager
def cluster(servers: str) -> Iterator[ClusterClient]:
    """A client; failures inside the block become a CommandError."""
    with new_client(servers, command_settings()) as client, failures_reported(servers):
        yield client


def new_client(servers: str, settings: ClientSettings, option: str = "--bootstrap-server") -> ClusterClient:
    """A client with these settings and the running command's time limit. Raises CommandError, which names `option`."""
    wrap = settings.security(CLIENT_ID)
    meta = click.get_current_context().meta
    timeout_ms, said = meta[_TIMEOUT]
    times: dict[str, Any] = settings.times()
    if said or "request_timeout_ms" not in times:
        times["request_timeout_ms"] = timeout_ms
    api_ms = times.pop("api_timeout_ms", None)
    if api_ms and (not said or "default.api.timeout.ms" in settings.given):  # a file does not override the option
        times["api_timeout_ms"] = max(api_ms, times["request_timeout_ms"])
    if "reconnect_backoff_max_ms" in times:
        times.setdefault("reconnect_backoff_ms", _RECONNECT_BACKOFF_MS)
    client_id = settings.get("client.id") or CLIENT_ID
    on_lost = functools.partial(warn_of_lost_response, click.get_current_context())
    try:
        return ClusterClient(
            servers,
            client_id,
            SystemClock(),
            topic_patience_ms=TOPIC_PATIENCE_MS,
            wrap=wrap,
            on_lost_response=on_lost,
            **times,
        )
    except ValueError as error:
        raise CommandError(f"{option}: {error}; expected HOST:PORT,...", exit_code=2) from None


@contextlib.contextmanager
def failures_reported(servers: str) -> Iterator[None]:
    """Turn the failures of requests to this cluster into a CommandError."""
    try:
        yield
    except ApiError as error:
        raise CommandError(describe(error.code, error.message)) from None
    except (UnsupportedVersion, MissingFieldError) as error:
        raise CommandError(f"{error}; {CURES[ErrorCode.UNSUPPORTED_VERSION]}") from None
    except BrokenPipeError:  # of standard output: a connection raises ConnectionFailed
        raise
    except (OSError, ProtocolError) as error:
        if isinstance(error, ProtocolError) and "cannot be encoded" in str(error):
            raise CommandError(f"a value does not fit in the request: {error}") from None
        raise CommandError(unreachable(servers, error)) from None


def command_profile() -> str | None:
    """The profile that the running command's `--profile` names."""
    profile: str | None = click.get_current_context().meta.get(_PROFILE)
    return profile


def command_settings() -> ClientSettings:
    """The client settings of the running command."""
    settings: ClientSettings = click.get_current_context().meta[_SETTINGS]
    return settings


def command_security() -> SocketWrapper | None:
    """What ``-X`` and the file of ``--command-config`` ask for; without that option, the file of the profile, the
    environment or the running `odradek dev`. Raises CommandError."""
    context = click.get_current_context(silent=True)
    settings: ClientSettings | None = None if context is None else context.meta.get(_SETTINGS)
    return None if settings is None else settings.security(CLIENT_ID)

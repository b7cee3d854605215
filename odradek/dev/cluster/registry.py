"""The schema registry of a local cluster.

The supervisor holds the listening sockets and starts the registry's process when the first client connects. Until then
the registry costs nothing and the cluster has no `_schemas` topic. The address stays the same across restarts.
"""

from __future__ import annotations

import contextlib
import importlib.util
import os
import selectors
import socket
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from odradek.client.errors import CommandError, MissingPrerequisiteError
from odradek.dev.children.server import LoggedServer
from odradek.dev.cluster.brokers import HOST
from odradek.dev.discovery.log_tail import LogTail
from odradek.dev.discovery.registry_note import DOWN, IDLE, RUNNING, RegistryNote, registry_directory, registry_log
from odradek.log.files.properties_text import format_properties
from odradek.network.addresses import create_server
from odradek.platform import IS_WINDOWS, left_out, needs_extra
from odradek.platform.children.child import ManagedProcess
from odradek.platform.children.program import ODRADEK
from odradek.platform.children.restarts import Restarts
from odradek.platform.private_files import write_private
from odradek.timer.clock import Clock
from odradek.timer.polling import wait_until

if TYPE_CHECKING:
    from odradek.dev.cluster.container_listener import ContainerListeners
    from odradek.dev.security.settings import DevSecurity
    from odradek.schemas.registry.admin import RegistryAdmin

DEFAULT_PORT = 18081
"""The usual 8081 is the console port of broker 1."""
READY = "Schema registry listening on "
"""Begins the one line that `odradek registry` writes to standard output. The URL follows."""
NEEDS_EXTRA = left_out("the schema registry") if IS_WINDOWS else needs_extra("the schema registry", "schemas")

_PACKAGES = ("aiohttp", "fastavro", "grpc_tools", "jsonschema", "referencing")
_CONSOLE = "odradek.console.schema.registry."
_CONSOLE_USER = "bob"
_BACKLOG = 1024
_START_TIMEOUT_MS = 60_000
_LOOK_MS = 20


def is_installed() -> bool:
    """Whether the packages of the registry are there, and the system can run it. None is imported."""
    return not IS_WINDOWS and all(importlib.util.find_spec(name) is not None for name in _PACKAGES)


def bypass_proxy() -> None:
    """Have this process reach a local registry directly, since a proxy cannot reach the loopback interface."""
    import urllib.request

    if urllib.request.getproxies():
        excepted = os.environ.get("no_proxy") or os.environ.get("NO_PROXY")
        os.environ["no_proxy"] = excepted if excepted == "*" else ",".join(filter(None, [excepted, HOST]))


@dataclass(frozen=True)
class RegistrySockets:
    """The loopback socket, and one for containers if they reach the cluster at another address."""

    local: socket.socket
    for_containers: socket.socket | None = None

    @classmethod
    def bind(cls, port: int, reserved: Collection[int], containers: ContainerListeners | None) -> RegistrySockets:
        """Takes a free port if `port` is 0, in use or `reserved`. Raises MissingPrerequisiteError and OSError."""
        if not is_installed():
            raise MissingPrerequisiteError(NEEDS_EXTRA)
        local = _listen(HOST, 0 if port in reserved else port)
        if containers is None or containers.address == HOST:
            return cls(local)
        return cls(local, _listen(containers.address, local.getsockname()[1]))

    @property
    def port(self) -> int:
        return int(self.local.getsockname()[1])

    @property
    def all(self) -> list[socket.socket]:
        return [each for each in (self.local, self.for_containers) if each is not None]

    def close(self) -> None:
        for each in self.all:
            each.close()


def _listen(host: str, port: int) -> socket.socket:
    try:
        return create_server(socket.AF_INET, (host, port), _BACKLOG)
    except OSError:
        return socket.create_server((host, 0), backlog=_BACKLOG)


@dataclass(frozen=True)
class RegistryPlan:
    """Says how to run a local cluster's registry.

    `directory` is the cluster's. With `restarts`, a registry that has exited is started by the next connection.
    """

    sockets: RegistrySockets
    directory: Path
    bootstrap: str
    security: DevSecurity | None
    containers: ContainerListeners | None
    log_level: str
    restarts: bool


class DevRegistry:
    """Starts and watches the process of a local cluster's registry.

    Call `look` regularly, and whenever a socket that it has registered with `selector` is readable.
    """

    def __init__(
        self, plan: RegistryPlan, clock: Clock, tell: Callable[[str], None], selector: selectors.BaseSelector | None
    ) -> None:
        self._plan = plan
        self._clock = clock
        self._tell = tell
        self._selector = selector
        self._is_watching = False
        self._process: ManagedProcess | None = None
        self._restarts = Restarts()
        self._state = IDLE
        self._output = LogTail(registry_log(plan.directory))
        self._is_ready = False
        self._is_stopped = False
        self._authority = plan.security.authority if plan.security else None
        sockets, scheme = plan.sockets, "https" if self._authority else "http"
        self.url = f"{scheme}://{HOST}:{sockets.port}"
        self.container_url = (
            (f"{scheme}://{plan.containers.host}:{sockets.all[-1].getsockname()[1]}") if plan.containers else None
        )
        registry_directory(plan.directory).mkdir(exist_ok=True)
        self._enter(IDLE)

    def console_settings(self, given: Mapping[str, str]) -> dict[str, str]:
        """The broker settings with which the console reads this registry, unless `given` names another."""
        if any(key.startswith(_CONSOLE) for key in given):
            return {}
        found, security = {"url": self.url}, self._plan.security
        if self._authority is not None:
            found["ca.location"] = str(self._authority)
        if security is not None and security.has_users:
            found |= {"user": _CONSOLE_USER, "password": security.passwords[_CONSOLE_USER]}
        return {_CONSOLE + key: value for key, value in found.items()}

    def description(self) -> dict[str, Any]:
        """The addresses, and each user's settings for confluent-kafka's client. The first user may do everything."""
        config, security = {"url": self.url}, self._plan.security
        if self._authority is not None:
            config["ssl.ca.location"] = str(self._authority)
        clients = {"": config}
        if security is not None and security.has_users:
            clients = {
                name: config | {"basic.auth.user.info": f"{name}:{security.passwords[name]}"} for name in security.names
            }
        return {"url": self.url, "container_url": self.container_url, "clients": clients}

    def admin(self) -> RegistryAdmin:
        """A client that may do everything."""
        from odradek.schemas.registry.admin import RegistryAdmin

        bypass_proxy()
        security = self._plan.security
        user = security.names[0] if security is not None and security.has_users else None
        password = security.passwords[user] if security and user else None
        return RegistryAdmin(self.url, user, password, self._authority.read_text() if self._authority else None)

    def look(self) -> None:
        """Report a process that has exited, and start one if a client is waiting."""
        if self._process is not None and not self._process.is_running:
            self._tell(self._on_exit(self._process))
        may_start = not self._restarts.is_waiting or self._restarts.is_due(self._clock.monotonic_ms())
        self._watch(self._state == IDLE and may_start)
        if self._is_stopped:
            self._turn_away()
        elif self._is_watching and self._with_clients():
            self._launch()

    def start(self) -> None:
        """Start the process unless it is running, and wait until it serves. Raises CommandError."""
        self._is_stopped = False
        if self._process is not None and not self._process.is_running:
            self._tell(self._on_exit(self._process))
        process = self._process or self._launch()

        def is_ready() -> bool:
            if not process.is_running:
                raise CommandError(self._on_exit(process))
            self._is_ready = self._is_ready or any(line.startswith(READY) for line in self._output.new_lines())
            return self._is_ready

        if not wait_until(is_ready, self._clock, _START_TIMEOUT_MS, _LOOK_MS):
            limit_s = _START_TIMEOUT_MS // 1000
            raise CommandError(f"the schema registry did not start within {limit_s} s:\n{process.log_tail()}")

    def suspend(self) -> None:
        """End the process; the next connection starts another. A kill loses no registration."""
        self._kill()
        self._restarts = Restarts()
        self._enter(IDLE)

    def stop(self) -> None:
        """End the process, and close every connection until `start`. The port stays ours."""
        self.suspend()
        self._is_stopped = True

    def close(self) -> None:
        """End the process and refuse connections."""
        self._kill()
        self._watch(False)
        self._plan.sockets.close()
        self._enter(DOWN)

    def _kill(self) -> None:
        if self._process is not None:
            self._process.kill()
        self._process = None

    def _launch(self) -> ManagedProcess:
        plan, security = self._plan, self._plan.security
        settings = {} if security is None else security.access(security.brokers_user, plan.bootstrap).java()
        settings["client.id"] = "odradek-registry"  # which no fault hits
        config = registry_directory(plan.directory) / "client.properties"
        write_private(config, format_properties(settings, "of odradek dev").encode("latin-1"))
        descriptors = [each.fileno() for each in plan.sockets.all]
        command = [*ODRADEK, "registry", f"--bootstrap-server={plan.bootstrap}", f"--command-config={config}"]
        command += [f"--log-level={plan.log_level}", *(f"--listener-fd={each}" for each in descriptors)]
        command.append(f"--faults={plan.directory.absolute()}")
        if plan.containers is not None:
            command.append(f"--allowed-host={plan.containers.host}")
        if security is not None and self._authority is not None:
            command += [f"--tls-certificate={security.key_file(0)}", f"--tls-ca={self._authority}"]
        self._watch(False)
        self._output.last(0)
        self._is_ready = False
        self._restarts.on_start(self._clock.monotonic_ms())
        log_file = registry_log(plan.directory)
        self._process = LoggedServer("schema registry", command, log_file, tied=True, descriptors=descriptors)
        self._enter(RUNNING)
        return self._process

    def _on_exit(self, process: ManagedProcess) -> str:
        """Returns the report."""
        self._process = None
        code = process.poll() or 0
        if self._plan.restarts:
            self._restarts.on_end(self._clock.monotonic_ms())
            if code > 0:  # it failed, and the same clients would start it again and again
                self._turn_away()
            self._enter(IDLE)
            outlook = "the next connection restarts it"
        else:
            self.close()
            outlook = "the brokers keep running; use --restart to restart it"
        return f"the schema registry exited with code {code}; {outlook}; the end of its log:\n{process.log_tail()}"

    def _with_clients(self) -> list[socket.socket]:
        """The sockets on which a connection is waiting."""
        with selectors.DefaultSelector() as selector:
            for each in self._plan.sockets.all:
                selector.register(each, selectors.EVENT_READ, each)
            return [key.data for key, _ in selector.select(0)]

    def _turn_away(self) -> None:
        for listener in self._with_clients():
            listener.setblocking(False)
            with contextlib.suppress(OSError):
                for _ in range(_BACKLOG):
                    listener.accept()[0].close()

    def _watch(self, is_wanted: bool) -> None:
        if self._selector is not None and is_wanted != self._is_watching:
            for each in self._plan.sockets.all:
                if is_wanted:
                    self._selector.register(each, selectors.EVENT_READ)
                else:
                    self._selector.unregister(each)
        self._is_watching = is_wanted

    def _enter(self, state: str) -> None:
        self._state = state
        with contextlib.suppress(OSError):  # a full disk costs only the status
            RegistryNote(os.getpid(), self.url, self.container_url, state).write(self._plan.directory)

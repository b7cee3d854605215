"""``python -m odradek.controller.zk.embedded``: the server in the foreground. Imports little, to start quickly."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import sys
from dataclasses import replace
from pathlib import Path

from odradek.controller.zk.embedded.connection import PASSWORD_VARIABLE, Settings
from odradek.controller.zk.embedded.java.migration import import_if_needed
from odradek.controller.zk.embedded.server import Server
from odradek.controller.zk.embedded.state.machine import Limits, Machine
from odradek.controller.zk.embedded.state.sessions import Sessions, first_session_id
from odradek.controller.zk.embedded.storage.frames import StoreError
from odradek.controller.zk.embedded.storage.store import LOG_BYTES, FileStore
from odradek.platform import deny_others
from odradek.platform.chance import Chance, SystemChance
from odradek.platform.processes import on_stop_signal
from odradek.platform.sockets import run_loop
from odradek.timer.clock import Clock, SystemClock

NOTE = (
    "zookeeper: this is Odradek's embedded server: one node, for development, tests and the edge. "
    "A cluster that must survive the loss of a machine runs ZooKeeper (odradek zookeeper --java, or your own)."
)


def main(arguments: list[str] | None = None) -> int:
    """Parse the arguments, run the server, and return the exit code. An error that a person can cure is one line."""
    parser = argparse.ArgumentParser(prog="odradek zookeeper")
    parser.add_argument("--host", default="127.0.0.1")
    parser.add_argument("--port", type=int, default=2181)
    kept = parser.add_mutually_exclusive_group()
    kept.add_argument("--data-dir", type=Path)
    kept.add_argument("--in-memory", action="store_true")
    parser.add_argument("--reap-interval-ms", type=int, default=Limits().reap_interval)
    parser.add_argument("--max-connections", type=int, default=Settings().max_connections)
    parser.add_argument("--sessionless-timeout-ms", type=int, default=Settings().sessionless_timeout_ms)
    parser.add_argument("--container-never-used-ms", type=int, default=Limits().container_never_used)
    parser.add_argument("--log-bytes", type=int, default=LOG_BYTES)
    found = parser.parse_args(arguments)
    deny_others()
    limits = Limits(reap_interval=found.reap_interval_ms, container_never_used=found.container_never_used_ms)
    settings = Settings(found.max_connections, sessionless_timeout_ms=found.sessionless_timeout_ms)
    return run(found.host, found.port, found.data_dir, limits, settings, found.log_bytes)


def run(
    host: str, port: int, data_dir: Path | None, limits: Limits, settings: Settings, log_bytes: int = LOG_BYTES
) -> int:
    """Serve until SIGTERM or SIGINT."""
    limits = replace(limits, password=os.environ.get(PASSWORD_VARIABLE) or None)

    async def until_signal() -> None:
        stop = asyncio.Event()
        on_stop_signal(asyncio.get_running_loop(), stop.set)
        await serve(host, port, data_dir, limits, settings, stop, log_bytes)

    try:
        run_loop(until_signal())
    except ServiceError as error:
        print(f"odradek: {error}", file=sys.stderr)
        return 1
    return 0


class ServiceError(Exception):
    """The server can't start or can't go on; the message says why."""


async def serve(
    host: str,
    port: int,
    data_dir: Path | None,
    limits: Limits,
    settings: Settings,
    stop: asyncio.Event,
    log_bytes: int = LOG_BYTES,
) -> None:
    """Run the server until `stop` is set. Without a data directory nothing is kept. Raises ServiceError."""
    clock, chance = SystemClock(), SystemChance()
    print(NOTE, file=sys.stderr, flush=True)
    with contextlib.ExitStack() as stack:
        try:
            machine, store = _machine(data_dir, limits, clock, chance, stack, log_bytes)
        except (StoreError, OSError) as error:
            raise ServiceError(str(error)) from error
        server = Server(machine, clock, settings, store)
        try:
            bound = await server.start(host, port)
        except OSError as error:
            raise ServiceError(
                f"can't listen on {host}:{port}: {error.strerror or error}; choose another with --port"
            ) from error
        print(f"ready: zookeeper.connect={host}:{bound}", flush=True)
        ended = [asyncio.ensure_future(stop.wait()), asyncio.ensure_future(server.stopped.wait())]
        await asyncio.wait(ended, return_when=asyncio.FIRST_COMPLETED)
        for each in ended:
            each.cancel()
        if server.failure is not None:
            raise ServiceError(server.failure)
        await server.stop()


def _machine(
    data_dir: Path | None,
    limits: Limits,
    clock: Clock,
    chance: Chance,
    stack: contextlib.ExitStack,
    log_bytes: int,
) -> tuple[Machine, FileStore | None]:
    now_ms = clock.monotonic_ms()
    if data_dir is None:
        return Machine(Sessions(first_session_id(clock.wall_ms()), chance.randbytes(16)), limits), None
    store = stack.enter_context(FileStore(data_dir, log_bytes))
    passwords = import_if_needed(store.directory, lambda text: print(f"zookeeper: {text}", file=sys.stderr, flush=True))
    sessions = Sessions(first_session_id(clock.wall_ms()), store.secret(chance))
    sessions.imported_passwords = passwords
    machine = store.recover(sessions, limits, now_ms)
    return machine, store


if __name__ == "__main__":
    sys.exit(main())

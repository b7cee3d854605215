"""What the supervisor and a process tell each other over their private socket pair.

The supervisor sends one `Order`. From then on the process sends a `Report`, and gets a `Reply`, twice a second.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from pathlib import Path
from typing import Any

from odradek.broker.server.succession import Crash, Life
from odradek.network.protocol.machine_tags import ServedListener


@dataclass(frozen=True, repr=False)  # it holds passwords
class Order:
    number: int
    brokers: dict[int, int]
    """The broker id of each process of the machine, by process number."""
    properties: dict[str, str]
    config_file: Path
    """It locates log4j.properties, and is not read again: a restarted process has the configuration of the others."""
    log_level: str | None
    zookeeper_socket: str | None
    for_program: Any
    last_crash: Crash | None = None


class Phase(IntEnum):
    STARTING = 0
    SERVING = 1
    STOPPING = 2
    HANDED_OVER = 3


@dataclass(frozen=True)
class Report:
    phase: Phase = Phase.STARTING
    broker_epoch: int = -1
    problem: str | None = "starting"
    """Why the broker is not ready."""
    stuck: str | None = None
    """Why the broker is not live."""
    serves_http: bool = False
    listeners: tuple[ServedListener, ...] = ()
    life: Life | None = None
    catching_up: str | None = None
    """Which replicas it still waits for after its start."""


@dataclass(frozen=True)
class Reply:
    phase: Phase
    """That of the report which this answers."""
    problem: str | None
    """Why the other processes are not all ready."""
    stopping: dict[int, int]
    """While the whole machine stops: the broker epoch of each of its brokers."""
    is_handing_over: bool
    """Whether one of those still needs the controller."""
    stuck: str | None = None
    """Why the machine is not live."""
    listeners: tuple[ServedListener, ...] = ()
    """Those of all processes that are serving."""
    catching_up: str | None = None
    """Which replicas the other processes still wait for."""

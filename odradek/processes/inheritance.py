"""A process that joins its machine takes the first process's dynamic configs, such as listeners and key stores.

A process joins when it is new, or when an earlier start has left it out, so that no change could reach it. From then
on its configs are its own, and a start does not touch them.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path

from odradek.broker.config.dynamic.checks import LISTENER_KEYS
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.ports import shifted_value
from odradek.controller.zk.client import ZkClient
from odradek.processes import settings

logger = logging.getLogger("processes")

_LEFT_OUT = ".left-out"
_OF_LISTENERS = (*LISTENER_KEYS, "listener.name.", "ssl.", "sasl.")


def note_left_out(config: KafkaConfig, number: int) -> None:
    for marker in _markers(config, number):
        with suppress(OSError):
            marker.touch()


def was_left_out(config: KafkaConfig, number: int) -> bool:
    return any(map(os.path.exists, _markers(config, number)))


def inherit(config: KafkaConfig, zk: ZkClient, running: Mapping[int, int], joining: Collection[int]) -> None:
    """`running` has the broker id by process number. Raises `ConfigError`, `OSError`, `ZkError` and `PayloadError`.

    Passwords are copied as they are stored, since all processes have the same `password.encoder.secret`.
    """
    first = zk.config(f"brokers/{running[0]}")
    in_force = config.with_listeners({key: first[key] for key in LISTENER_KEYS if key in first})
    settings.check(in_force, running)
    settings.try_ports(in_force, joining)
    for number in joining:
        path, offset = f"brokers/{running[number]}", settings.port_offset(config, number)
        stored = zk.config(path)
        own = {key: text for key, text in stored.items() if not key.startswith(_OF_LISTENERS)}
        own |= {key: shifted_value(key, text, offset) for key, text in first.items()}
        if own != stored:
            zk.set_config(path, own, needs_controller=False)
            endpoints = ", ".join(map(str, settings.endpoints_of(in_force, number)))
            logger.info("process %d takes the dynamic configs of process 0, and listens on %s", number, endpoints)
        for marker in _markers(config, number):
            with suppress(OSError):
                marker.unlink()


def _markers(config: KafkaConfig, number: int) -> list[Path]:
    return [Path(each, _LEFT_OUT) for each in settings.log_dirs_of(config, number)]

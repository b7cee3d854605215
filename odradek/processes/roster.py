"""Which processes run on a machine, and their broker ids.

An id is written to ZooKeeper before its process starts, and the process stores it in its `meta.properties`. Either copy
restores the other, so a start that is interrupted, a replaced disk and a restored ZooKeeper all keep the ids.

A process joins its machine when it is new, or when an earlier start has left it out, so that no change could reach it.
It then takes the first process's dynamic configs, such as listeners and key stores. From then on its configs are its
own, and a start does not touch them.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from functools import cache, partial
from pathlib import Path

from odradek.broker.cluster.registration import checked_id, generated_id
from odradek.broker.config.dynamic.checks import LISTENER_KEYS
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.ports import shifted_value
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.znodes.brokers import MAX_BROKER_ID
from odradek.controller.zk.znodes.machines import MACHINES, machine_by_broker, read_machines, write_machine
from odradek.log.directory.log_dir import LogDir
from odradek.log.errors import InconsistentMetadataError, StorageError
from odradek.log.files.checkpoint import fsync_directory
from odradek.log.files.meta_properties import check_meta_properties, read_meta_properties
from odradek.log.files.names import DirectoryKind
from odradek.processes import settings
from odradek.processes.count import numbers_on_disk
from odradek.processes.settings import log_dirs_of

logger = logging.getLogger("processes.roster")
_LEFT_OUT = ".left-out"
_OF_LISTENERS = (*LISTENER_KEYS, "listener.name.", "ssl.", "sasl.")


def enrol(config: KafkaConfig, zk: ZkClient, count: int) -> dict[int, int]:
    """The broker id by process number, for the first `count` processes and for each further one that has data.

    Creates their directories, and removes nothing. Raises `ConfigError`, `OSError`, `LogError`, `ZkError` and
    `PayloadError`.
    """
    zk.sync()
    assigned = cache(partial(_brokers_with_replicas, zk))
    on_disk = numbers_on_disk(config.log_dirs)
    wanted = {*range(count), *(number for number in on_disk if _has_logs(config, number))}
    ids = _identify(config, zk, wanted, on_disk, assigned)
    write_machine(zk, ids)
    running = {number: ids[number] for number in sorted(ids) if number in wanted or ids[number] in assigned()}
    if joining := [n for n, broker in running.items() if n and _is_joining(config, zk, n, broker, assigned)]:
        _inherit(config, zk, running, joining)
    for number in sorted(on_disk - running.keys()):
        _note_left_out(config, number)
        logger.warning(
            "process %d is left out, since it has no replicas; if you do not need its files, remove %s",
            number,
            ", ".join(log_dirs_of(config, number)),
        )
    for number in running:
        for directory in log_dirs_of(config, number):
            with suppress(OSError):  # its broker takes the directory offline
                _create(Path(directory).absolute())
    _explain_surplus(config, {number: each for number, each in running.items() if number >= count}, assigned)
    return running


def _is_joining(config: KafkaConfig, zk: ZkClient, number: int, broker: int, assigned: Callable[[], set[int]]) -> bool:
    """A process that has replicas but no stored id is not new: its disks were replaced."""
    has_no_id = _stored_id(config, number, zk.cluster_id()) is None
    return _was_left_out(config, number) or (has_no_id and broker not in assigned())


def _identify(
    config: KafkaConfig, zk: ZkClient, wanted: set[int], on_disk: set[int], assigned: Callable[[], set[int]]
) -> dict[int, int]:
    """The ids of all processes that the machine has ever had, and new ones for the other `wanted` processes."""
    machines, cluster_id = read_machines(zk), zk.cluster_id()
    machine_of = machine_by_broker(machines)
    ids = {number: found for number in (0, *on_disk) if (found := _stored_id(config, number, cluster_id)) is not None}
    for number in wanted & ids.keys():
        checked_id(ids[number], log_dirs_of(config, number))
    if config.broker_id >= 0:
        ids[0] = config.broker_id
    for number, broker in sorted(ids.items()):
        if broker in machine_of and ids.setdefault(0, machine_of[broker]) != machine_of[broker]:
            raise InconsistentMetadataError(
                f"{log_dirs_of(config, number)[0]} belongs to broker {broker}, which the znode "
                f"{MACHINES}/{machine_of[broker]} lists as a process of another machine"
            )
    known = machines.get(ids.get(0, -1), {})
    ids |= {number: broker for number, broker in known.items() if number not in ids and broker not in ids.values()}
    ids = {number: broker for number, broker in ids.items() if broker <= MAX_BROKER_ID}
    for number in sorted(wanted - ids.keys()):
        # The sequence goes back when ZooKeeper is restored, and knows nothing of ids that were configured.
        taken = {*machine_of, *ids.values(), *zk.broker_ids(), *assigned()}
        while (broker := generated_id(config, zk)) in taken:
            pass
        ids[number] = broker
    return ids


def _stored_id(config: KafkaConfig, number: int, cluster_id: str | None) -> int | None:
    found = {}
    for directory in log_dirs_of(config, number):
        with suppress(StorageError):
            found[directory] = read_meta_properties(directory)
    for directory, stored in found.items():
        if cluster_id is None and stored is not None and stored.cluster_id is not None:
            # A new process would found another cluster, whose id in its directory would then block every start.
            raise InconsistentMetadataError(
                f"{directory} belongs to cluster {stored.cluster_id}, but ZooKeeper has no cluster"
            )
    return check_meta_properties(found, cluster_id, -1 if number else config.broker_id)


def _brokers_with_replicas(zk: ZkClient) -> set[int]:
    topics = zk.topics(sorted(zk.topic_names())).values()
    return {broker for topic in topics for each in topic.assignment.values() for broker in each.replicas}


def _has_logs(config: KafkaConfig, number: int) -> bool:
    for directory in log_dirs_of(config, number):
        with suppress(OSError):
            names = LogDir(directory).partition_directories()
            if any(not each.endswith((DirectoryKind.DELETE, DirectoryKind.STRAY)) for each in names):
                return True
    return False


def _create(directory: Path) -> None:
    """Creates a directory and its parents durably. The brokers would race for the parents that they share."""
    if not directory.is_dir():
        _create(directory.parent)
        directory.mkdir(exist_ok=True)
        fsync_directory(str(directory.parent))


def _explain_surplus(config: KafkaConfig, surplus: Mapping[int, int], assigned: Callable[[], set[int]]) -> None:
    if holders := [str(broker) for broker in surplus.values() if broker in assigned()]:
        logger.warning(
            "more processes run than were asked for, since they still have replicas; run `odradek brokers "
            "decommission %s`, then restart",
            " ".join(holders),
        )
    for number, broker in surplus.items():
        if broker not in assigned():
            logger.warning(
                "process %d still runs, since it has logs, though no partition is assigned to it; if you do not need "
                "them, stop the server and remove %s",
                number,
                ", ".join(log_dirs_of(config, number)),
            )


def _note_left_out(config: KafkaConfig, number: int) -> None:
    for marker in _markers(config, number):
        with suppress(OSError):
            marker.touch()


def _was_left_out(config: KafkaConfig, number: int) -> bool:
    return any(map(os.path.exists, _markers(config, number)))


def _inherit(config: KafkaConfig, zk: ZkClient, running: Mapping[int, int], joining: Collection[int]) -> None:
    """Copy the first process's dynamic configs to the joining processes, with the ports shifted.

    `running` has the broker id by process number. Passwords are copied as they are stored, since all processes have the
    same `password.encoder.secret`. Raises `ConfigError`, `OSError`, `ZkError` and `PayloadError`.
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

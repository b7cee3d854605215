"""Which log directory to use, given the data paths of the images, and whether it can be used."""

from __future__ import annotations

import os
import socket
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from odradek.container.configuration import mounted
from odradek.container.plan import Plan, RefusedError, has_placeholder, items
from odradek.log.directory.files import EMBEDDED_ZOOKEEPER, LOST_AND_FOUND
from odradek.log.directory.life_note import NOTE_FILE
from odradek.log.files.meta_properties import META_PROPERTIES
from odradek.network.inputs.directories import check_setting
from odradek.reporting.plurals import counted

OWN = "/var/lib/odradek/data"
_WURSTMEISTER = "/kafka"
_DATA_PATHS = {
    OWN: (),
    "/var/lib/kafka/data": ("/var/lib/kafka",),
    "/bitnami/kafka/data": ("/bitnami/kafka", "/bitnami"),
    "/tmp/kafka-logs": (),
    "/tmp/kraft-combined-logs": (),
}
"""The images' default log directories, each with the parents at which its volume may be mounted instead."""


class _Candidate(NamedTuple):
    directory: Path
    is_mounted: bool


def choose(plan: Plan) -> None:
    """Sets `log.dirs`: as configured, else the directory that has data, else the one on a volume."""
    configured = plan.settings.get("log.dirs", "").strip()
    if has_placeholder(configured) or (not configured and has_placeholder(plan.settings.get("log.dir", ""))):
        return
    key = "log.dirs" if configured else "log.dir"
    try:
        for path in items(plan.settings.get(key, "")):
            check_setting(key, path)
    except ValueError as error:
        raise RefusedError(str(error)) from None
    own = plan.layout.path(OWN)
    candidates = _candidates(plan, adopt=not configured)
    if configured:
        chosen = [Path(each) for each in items(configured)]
    else:
        with_data = list(dict.fromkeys(each.directory for each in candidates if has_data(each.directory)))
        if len(with_data) > 1:
            raise RefusedError(f"both {with_data[0]} and {with_data[1]} hold data; set KAFKA_LOG_DIRS to choose")
        chosen = with_data or [next((each.directory for each in candidates if each.is_mounted), own)]
    for directory, is_mounted in candidates:
        is_used = any(
            each.is_relative_to(directory.parent if _is_per_host(directory) else directory) for each in chosen
        )
        if not is_used and (has_data(directory) or (is_mounted and not configured)):
            plan.notes.append(f"{directory} is not used: the log directory is {', '.join(map(str, chosen))}")
    plan.settings["log.dirs"] = ",".join(map(str, [log_directory(own)] if chosen == [own] else chosen))


def _candidates(plan: Plan, *, adopt: bool) -> list[_Candidate]:
    mounts = plan.layout.mounts()
    found = [
        _Candidate(plan.layout.path(name), not mounts.isdisjoint((name, *parents)))
        for name, parents in _DATA_PATHS.items()
    ]
    volume = plan.layout.path(_WURSTMEISTER)
    per_host = volume / f"kafka-logs-{plan.variable('HOSTNAME') or socket.gethostname()}"
    if adopt and not has_data(per_host):
        per_host = _of_earlier_container(plan, volume) or per_host
    found.append(_Candidate(per_host, _WURSTMEISTER in mounts or f"{_WURSTMEISTER}/{per_host.name}" in mounts))
    if single := plan.settings.get("log.dir", "").strip():
        places = {single.rstrip("/"), *map(str, Path(single).parents)} - {"/", "/tmp"}
        found.append(_Candidate(Path(single), not mounts.isdisjoint(places)))
    return found


def _is_per_host(directory: Path) -> bool:
    return directory.name.startswith("kafka-logs-")


def _of_earlier_container(plan: Plan, volume: Path) -> Path | None:
    """Find the log directory that an earlier container has left in the volume.

    wurstmeister's directory is named after the host name, which changes when a container is recreated.
    """
    broker_id = plan.settings.get("broker.id", plan.settings.get("node.id", "-1")).strip()
    found = [
        path.parent
        for path in sorted(volume.glob(f"kafka-logs-*/{META_PROPERTIES}"))
        if broker_id in ("-1", _meta(path.parent).get("broker.id"))
    ]
    if len(found) > 1:
        raise RefusedError(f"{volume} has the logs of {len(found)} earlier containers; set KAFKA_LOG_DIRS to choose")
    return found[0] if found else None


def _meta(directory: Path) -> dict[str, str]:
    path = directory / META_PROPERTIES
    return mounted.read_properties("log.dirs", path) if os.path.exists(path) else {}


def has_data(directory: Path) -> bool:
    marks = (META_PROPERTIES, EMBEDDED_ZOOKEEPER, f"data/{META_PROPERTIES}")
    return any(os.path.exists(directory / name) for name in marks) or bool(_partitions(directory))


def _partitions(directory: Path) -> list[Path]:
    try:
        return [path for path in directory.glob("*-[0-9]*") if os.path.isdir(path)]
    except OSError:
        return []  # `check_writable` reports it


def log_directory(volume: Path) -> Path:
    """The log directory in Odradek's own volume. Raises `RefusedError` if there are two.

    Release 0.1.0 mounted the volume one level higher, so its logs are in the subdirectory `data`. They are used in
    place. Plain files at the top do not count: a failed start of release 0.1.1 leaves some.
    """
    nested = volume / "data"
    if not os.path.exists(nested / META_PROPERTIES) and not _partitions(nested):
        return volume
    if outer := _partitions(volume):
        raise RefusedError(
            f"the volume has two log directories: {volume} ({counted(len(outer), 'partition')}) and {nested} "
            f"({counted(len(_partitions(nested)), 'partition')}). Nothing was changed. If a move was "
            f"interrupted, finish it: move all files of {nested}, hidden ones too, into {volume} and remove "
            f"{nested}. Otherwise move the one that you do not need out of the volume. For a shell: docker "
            "compose run --rm --entrypoint sh broker-ID"
        )
    return nested


def check_writable(directories: Sequence[Path]) -> list[str]:
    """Returns the problems of single directories, which go offline. Raises `RefusedError` if none is writable."""
    problems = list(filter(None, map(_write_problem, directories)))
    if len(problems) == len(directories):
        raise RefusedError(problems[0])
    return problems


def _write_problem(directory: Path) -> str | None:
    nearest = next(each for each in (directory, *directory.absolute().parents) if os.path.exists(each))
    paths = [nearest]
    if nearest == directory and os.path.isdir(directory) and os.access(directory, os.R_OK):
        unneeded = (LOST_AND_FOUND, NOTE_FILE)
        paths += [path for path in sorted(directory.iterdir()) if os.path.exists(path) and path.name not in unneeded]
    blocked = next((path for path in paths if not os.access(path, os.R_OK | os.W_OK)), None)
    if blocked is None:
        return None
    start, user, owner = f"the log directory {directory} is not writable", os.geteuid(), blocked.stat().st_uid
    if os.statvfs(blocked).f_flag & os.ST_RDONLY:
        return f"{start}: {blocked} is on a read-only file system; mount a writable volume there"
    if owner == user:
        return f"{start}: the permissions of {blocked} deny it; correct them with chmod"
    return (
        f"{start} by user {user}: {blocked} belongs to user {owner}. "
        f'Add `user: "{owner}"` to the service, or give the volume to this user with `chown -R {user}`'
    )


def check_not_kraft(directories: Sequence[Path]) -> None:
    for directory in directories:
        is_readable = os.access(directory / META_PROPERTIES, os.R_OK)
        if os.path.exists(directory / "__cluster_metadata-0") or (
            is_readable and _meta(directory).get("version") == "1"
        ):
            raise RefusedError(
                f"{directory} was written by Kafka in KRaft mode, whose metadata Odradek cannot read. Nothing was "
                "changed. Start on an empty volume and copy the topics with a client"
            )


def zookeeper_directory(directories: Sequence[Path]) -> Path:
    """Where the embedded ZooKeeper keeps its data. Logs whose metadata is elsewhere are refused."""
    for directory in directories:
        if os.path.isdir(directory / EMBEDDED_ZOOKEEPER):
            return directory / EMBEDDED_ZOOKEEPER
    for directory in filter(has_data, directories):
        raise RefusedError(
            f"{directory} holds the logs of a cluster with an external ZooKeeper; set KAFKA_ZOOKEEPER_CONNECT, or "
            "start on an empty volume"
        )
    return directories[0] / EMBEDDED_ZOOKEEPER

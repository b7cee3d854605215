"""The error message for a directory with two stores: the content of each, and the command that selects it."""

from __future__ import annotations

import itertools
import re
import shlex
from collections.abc import Callable
from pathlib import Path

from odradek.controller.zk.embedded.java.store import JavaStore
from odradek.controller.zk.embedded.state.machine import Limits, Machine
from odradek.controller.zk.embedded.state.sessions import Sessions
from odradek.controller.zk.embedded.storage import snapshots
from odradek.controller.zk.embedded.storage.frames import StoreError

_MAX_CLUSTER_IDS = 3


def explain(problem: str, directory: Path, java: JavaStore, embedded_files: list[str]) -> str:
    """The caller holds the directory's lock. The commands delete and overwrite nothing."""

    def embedded() -> Machine:
        return snapshots.recover(directory, Sessions(1, b""), Limits(), 0, snapshots.files(directory, "log"))

    backup = _unused(directory / "embedded")
    patterns = " ".join(f"{shlex.quote(str(directory))}/{pattern}" for pattern in embedded_files)
    moves = " && ".join(f"mv {shlex.quote(str(folder))} {_unused(folder)}" for folder in java.folders)
    return (
        f"{problem}.\n"
        f"  Java store: {_describe(lambda: java.recover(lambda warning: None))}\n"
        f"  embedded store: {_describe(embedded)}\n"
        "Keep the one with your topics and the cluster.id of the brokers' meta.properties.\n"
        "To keep the Java store, run this and start again:\n"
        f"  mkdir {backup} && mv {patterns} {backup}\n"
        "To keep the embedded store, run this and start without --java:\n"
        f"  {moves}"
    )


def summary(machine: Machine) -> str:
    """The facts by which an operator recognizes a store, over all chroots."""
    nodes = machine.tree.nodes
    topics = sum(node.child_count for path, node in nodes.items() if path.endswith("/brokers/topics"))
    payloads = b"".join(node.data or b"" for path, node in nodes.items() if path.endswith("/cluster/id"))
    ids = b" ".join(re.findall(rb'"id":\s*"([\w-]+)"', payloads)[:_MAX_CLUSTER_IDS]).decode() or "none"
    return f"{topics} topics, cluster id {ids}, {machine.tree.count_below('/')} znodes, last zxid {machine.zxid:#x}"


def _describe(recover: Callable[[], Machine]) -> str:
    try:
        return summary(recover())
    except (StoreError, OSError) as error:
        return f"unreadable ({error})"


def _unused(path: Path) -> str:
    """A free name beside `path`, quoted for the shell."""
    names = (path.with_name(f"{path.name}.unused-{number}") for number in itertools.count(1))
    return shlex.quote(str(next(name for name in names if not name.exists())))

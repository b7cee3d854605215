"""The file in a dev cluster's directory from which other commands learn about its schema registry.

It is separate from the cluster's note, which stays locked and unchanged while the registry's state changes.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from pathlib import Path

from odradek.dev.discovery.running import RunningCluster
from odradek.network.inputs.text_files import read_text
from odradek.platform.private_files import write_private

IDLE, RUNNING, DOWN = "idle", "running", "down"


def registry_directory(cluster_directory: Path) -> Path:
    return cluster_directory / "registry"


def registry_log(cluster_directory: Path) -> Path:
    return registry_directory(cluster_directory) / "registry.log"


@dataclass(frozen=True)
class RegistryNote:
    """Tells other commands the registry's URLs and state.

    `pid` is the supervisor's, since a persistent directory may hold the file of an earlier run.
    """

    pid: int
    url: str
    container_url: str | None
    state: str

    def write(self, cluster_directory: Path) -> None:
        write_private(registry_directory(cluster_directory) / "note.json", json.dumps(asdict(self)).encode())

    @classmethod
    def of(cls, cluster: RunningCluster) -> RegistryNote | None:
        """Read the note of a running cluster. Returns None for a cluster without a registry."""
        try:
            note = cls(**json.loads(read_text(registry_directory(Path(cluster.directory)) / "note.json")))
        except (OSError, ValueError, TypeError):
            return None
        return note if note.pid == cluster.pid else None

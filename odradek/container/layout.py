"""The container's file system."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

ROOT_VARIABLE = "ODRADEK_CONTAINER_ROOT"


@dataclass(frozen=True)
class Layout:
    """Resolves the image's fixed paths. `root` is `/`, except when the entry point runs outside a container."""

    root: Path = Path("/")

    @classmethod
    def of(cls, environment: Mapping[str, str]) -> Layout:
        return cls(Path(environment.get(ROOT_VARIABLE, "/")))

    def path(self, name: str) -> Path:
        return self.root / name.lstrip("/")

    @property
    def runtime(self) -> Path:
        """The directory of generated files. It is in `/tmp`, because the root may be read-only."""
        return self.path("/tmp/odradek")

    @property
    def effective(self) -> Path:
        """The broker's generated server.properties."""
        return self.runtime / "effective.properties"

    @property
    def client_file(self) -> Path:
        """The settings of the commands in a pod of the Helm chart, which names it in ODRADEK_COMMAND_CONFIG."""
        return self.runtime / "client.properties"

    @property
    def status(self) -> Path:
        """What the broker reports to the health check."""
        return self.runtime / "status.json"

    def first_file(self, *names: str) -> Path | None:
        return next((self.path(name) for name in names if os.path.isfile(self.path(name))), None)

    def mounts(self) -> set[str]:
        """All mount points. Unlike `os.path.ismount`, this finds bind mounts from the same file system."""
        return set(self.file_systems())

    def file_systems(self) -> dict[str, str]:
        """The type of the file system at each mount point."""
        try:
            lines = os.fsdecode(self.path("/proc/self/mountinfo").read_bytes()).splitlines()
        except OSError:
            return {}
        return {_unescaped(line.split()[4]): line.partition(" - ")[2].partition(" ")[0] for line in lines}


def _unescaped(name: str) -> str:
    return re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), name)

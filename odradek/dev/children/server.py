"""A server of a local cluster, as a child process."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from odradek.dev.children.template.fork import Fork
from odradek.dev.children.template.owner import TEMPLATE
from odradek.platform.children.child import ManagedProcess


class LoggedServer(ManagedProcess):
    """A server with a log file. It is forked, and then always tied, if this process has a suitable template."""

    def _fork(
        self, command: Sequence[str], environment: dict[str, str], files: Mapping[int, int], directory: Path | None
    ) -> Fork | None:
        return TEMPLATE.fork(command, environment, files, directory)

"""`python -m odradek.container.hooks prepare|finish|apply`, which docker/chart/templates/hooks.yaml runs."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import click

from odradek.container.hooks.api import Api
from odradek.container.hooks.cluster_file import apply_file
from odradek.container.hooks.finish import await_rollout
from odradek.container.hooks.prepare import prepare
from odradek.container.plan import RefusedError
from odradek.container.release import Release
from odradek.timer.clock import SystemClock


@click.group()
def hooks() -> None:
    """The Jobs of the Helm chart."""


@hooks.command("prepare")
@click.argument("replicas", type=int)
def _prepare(replicas: int) -> None:
    release = Release.of(os.environ)
    prepare(release, replicas, Api(release.namespace), SystemClock())


@hooks.command("finish")
def _finish() -> None:
    release = Release.of(os.environ)
    await_rollout(release, Api(release.namespace), SystemClock())


@hooks.command("apply")
@click.argument("folder", type=Path)
@click.option("--allow-risky", default="", metavar="CODE")
def _apply(folder: Path, allow_risky: str) -> None:
    sys.exit(apply_file(folder, allow_risky, SystemClock()))


if __name__ == "__main__":
    try:
        hooks()
    except (RefusedError, OSError) as error:
        sys.exit(f"odradek: {error}")

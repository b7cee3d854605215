"""``odradek spark``: the Spark jobs, and the zip that executors need."""

from __future__ import annotations

import sys
from pathlib import Path

import click

from odradek.cli.connection.profiles import find
from odradek.cli.schemas.dev_registry import dev_registry
from odradek.client.errors import CommandError
from odradek.reporting.plurals import counted
from odradek.spark_jobs.driver import RUNNING_CLUSTER
from odradek.spark_jobs.jobs import DEV_REGISTRY
from odradek.spark_jobs.jobs.command import LAUNCHER, JobGroup


@click.group("spark", cls=JobGroup)
@click.pass_context
def command(context: click.Context) -> None:
    """Run the Spark jobs, or package them."""
    context.meta[RUNNING_CLUSTER] = _running_cluster
    context.meta[DEV_REGISTRY] = dev_registry


def _running_cluster() -> tuple[str, Path | None]:
    """Return the running local cluster's addresses, and the file with the login of its admin."""
    found = find(None)
    return found.servers, found.command_config


@command.command("package")
@click.argument("target", default="odradek-spark.zip", type=click.Path(dir_okay=False, path_type=Path))
def package(target: Path) -> None:
    """Build the zip for spark-submit --py-files."""
    from odradek.spark_jobs.workers.package import build_zip

    try:
        count = build_zip(target)
    except OSError as error:
        raise CommandError(f"{target} cannot be written: {error.strerror}") from None
    click.echo(f"{target}: {counted(count, 'file')}. Use it as: spark-submit --py-files {target} job.py")


@command.command("launcher")
@click.argument("target", default="odradek-job.py", type=click.Path(dir_okay=False, path_type=Path))
def _launcher(target: Path) -> None:
    """Write the script with which spark-submit runs the jobs."""
    if target.suffix != ".py":
        raise click.BadParameter("spark-submit needs a name that ends in .py", param_hint="TARGET")
    try:
        if target.exists() and target.read_bytes() != LAUNCHER.encode():
            raise CommandError(f"{target} is another program; delete it, or choose another name")
        target.write_bytes(LAUNCHER.encode())
    except OSError as error:
        raise CommandError(f"{target} cannot be written: {error.strerror}") from None
    click.echo(f"{target}: use it as: spark-submit --py-files odradek-spark.zip {target} JOB")


@command.command("python")
@click.argument("target", default="odradek-python", type=click.Path(dir_okay=False, path_type=Path))
def python(target: Path) -> None:
    """Write a script for PYSPARK_PYTHON that imports PySpark from this environment instead of Spark's zip file."""
    from odradek.spark_jobs.workers.package import write_script

    try:
        write_script(target, sys.executable)
    except OSError as error:
        raise CommandError(f"{target} cannot be written: {error.strerror}") from None
    click.echo(f"{target}: use it as PYSPARK_PYTHON={target.absolute()}")

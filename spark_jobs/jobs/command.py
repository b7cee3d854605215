"""The jobs as one command: for `odradek spark`, and for spark-submit, whose zip lacks the rest of the command line."""

from __future__ import annotations

import importlib

import click

from odradek.network.inputs.repeated_options import CheckedCommand
from odradek.platform import needs_extra
from odradek.spark_jobs.driver import require_spark
from odradek.spark_jobs.jobs import JOBS
from odradek.spark_jobs.workers.archives import own_archive
from odradek.spark_jobs.workers.libraries import lacking

LAUNCHER = """\
# Runs Odradek's built-in jobs: spark-submit [SPARK OPTIONS] THIS_FILE JOB [JOB OPTIONS]
import runpy

runpy.run_module("odradek.spark_jobs.jobs", run_name="__main__")
"""


class JobGroup(CheckedCommand, click.Group):
    """Lists all jobs but imports only the one that is run."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted([*JOBS, *super().list_commands(ctx)])

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in JOBS:
            return super().get_command(ctx, cmd_name)
        try:
            module = importlib.import_module(f"odradek.spark_jobs.jobs.{cmd_name.replace('-', '_')}")
        except ImportError as error:
            require_spark()
            message = (lacking() or str(error)) if own_archive() else needs_extra(f"{error}. This job", "spark")
            raise click.ClickException(message) from None
        found: click.Command = module.main
        return found

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        rows = [
            (name, JOBS.get(name) or self.commands[name].get_short_help_str(80)) for name in self.list_commands(ctx)
        ]
        with formatter.section("Commands"):
            formatter.write_dl(rows)

"""The command ``odradek``. Command groups are imported when asked for, so that a broker starts quickly."""

from __future__ import annotations

import contextlib
import gc
import importlib
import importlib.util
import re
import sys
from collections.abc import Iterator

import click

from odradek.cli.terminal.table import escaped
from odradek.network.inputs.repeated_options import CheckedCommand
from odradek.network.version import VERSION
from odradek.platform.streams import is_broken_pipe

# heading in --help -> name -> (module, one line for --help); the module's `command` is the click command.
_JOBS = {
    "Run a cluster": {
        "dev": ("odradek.cli.servers.dev", "Run a local cluster of real processes."),
        "server": ("odradek.cli.servers.server", "Run a broker, or several with --processes."),
        "registry": ("odradek.cli.servers.registry", "Run a schema registry."),
        "zookeeper": ("odradek.cli.servers.zookeeper", "Run a ZooKeeper server for development."),
    },
    "Write and read records": {
        "produce": ("odradek.cli.records.produce", "Send lines of standard input or of files to a topic."),
        "consume": ("odradek.cli.records.consume", "Print the records of topics."),
        "copy": ("odradek.cli.records.copy", "Copy records to another topic, in this cluster or another."),
        "get-offsets": ("odradek.cli.records.get_offsets", "Show the earliest or latest offsets, or those at a time."),
        "delete-records": ("odradek.cli.records.delete_records", "Delete records before an offset."),
        "schemas": ("odradek.cli.schemas.command", "List, register, check, delete and copy schemas."),
        "spark": ("odradek.cli.spark", "Run the Spark jobs, or package them."),
    },
    "Manage topics and clients": {
        "apply": ("odradek.cli.admin.apply", "Give a cluster the topics, users, ACLs and schemas of files."),
        "export": ("odradek.cli.admin.export", "Write such a file from a running cluster."),
        "topics": ("odradek.cli.admin.topics", "Create, list, describe, alter and delete topics."),
        "groups": ("odradek.cli.admin.groups", "Inspect consumer groups and change their offsets."),
        "clients": ("odradek.cli.admin.clients", "Show who is writing and reading."),
        "configs": ("odradek.cli.admin.configs", "Show and change broker, topic and group configs and quotas."),
        "transactions": ("odradek.cli.admin.transactions", "Inspect transactions and abort hanging ones."),
        "users": ("odradek.cli.admin.users", "List, set and delete SCRAM users."),
        "acls": ("odradek.cli.admin.acls", "List, add and remove access control lists."),
    },
    "Operate a cluster": {
        "migrate": ("odradek.cli.copying.migrate", "Move topics from Kafka with their offsets, or keep a standby."),
        "cluster": ("odradek.cli.cluster.command", "Describe the cluster and check its health."),
        "brokers": ("odradek.cli.replicas.brokers", "List, rebalance and decommission brokers."),
        "reassign": ("odradek.cli.replicas.reassign", "Move replicas between brokers."),
        "elect-leaders": ("odradek.cli.replicas.elect_leaders", "Elect preferred (or unclean) leaders."),
        "features": ("odradek.cli.cluster.features", "Show and enable the features of Kafka 4."),
        "api-versions": ("odradek.cli.cluster.api_versions", "Show the APIs and versions that the brokers support."),
        "bench": ("odradek.cli.records.bench", "Measure produce and consume throughput and latency."),
    },
    "Inspect and repair storage": {
        "backup": ("odradek.cli.copying.backup", "Back up a cluster, and restore it with the same offsets."),
        "log-dirs": ("odradek.cli.replicas.log_dirs", "Show log directories, their replicas and their disks."),
        "log": ("odradek.cli.log.command", "Dump and verify log files, and deal with damage."),
        "remote": ("odradek.cli.remote.command", "Verify and repair the store of tiered topics, and restore from it."),
    },
    "Set up the command line": {
        "profile": ("odradek.cli.profile", "Manage named connection profiles."),
        "completion": ("odradek.cli.completion", "Print the completion script of a shell."),
    },
}
COMMANDS = dict(sorted(row for commands in _JOBS.values() for row in commands.items()))


class LazyGroup(CheckedCommand, click.Group):
    """Lists all commands but imports only the one that is run."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted(name for name, (module, _) in COMMANDS.items() if importlib.util.find_spec(module))

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in COMMANDS:
            return None
        module, _ = COMMANDS[cmd_name]
        if importlib.util.find_spec(module) is None:
            return None
        command: click.Command = importlib.import_module(module).command
        return command

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        present, width = self.list_commands(ctx), max(map(len, COMMANDS))
        for job, commands in _JOBS.items():
            rows = [(name.ljust(width), text) for name, (_, text) in commands.items() if name in present]
            with formatter.section(job):
                formatter.write_dl(rows)


FIRST_STEPS = """\
Odradek: a Kafka-compatible message broker. To get started:

  odradek dev                                 run three brokers until Ctrl-C
  odradek produce TOPIC                       send the lines that you type
  odradek consume TOPIC --from-beginning      print them

odradek --help lists all commands.
"""


@click.group(cls=LazyGroup, invoke_without_command=True, context_settings={"help_option_names": ["-h", "--help"]})
@click.version_option(VERSION, prog_name="odradek")
@click.pass_context
def odradek(context: click.Context) -> None:
    """Odradek: a Kafka-compatible message broker.

    Start with `odradek dev`, which runs three brokers until Ctrl-C. The other commands find that cluster by themselves.
    """
    if context.invoked_subcommand is None:
        click.echo(FIRST_STEPS, nl=False)


def main() -> None:
    """Entry point: errors that a person can cure end in one line and exit code 1."""
    with errors_reported():
        # On Windows click would replace patterns and variables in every argument, such as the `*` of an ACL.
        odradek.main(prog_name="odradek", standalone_mode=False, windows_expand_args=False)


def load_for_records(name: str) -> None:
    """Import a command that moves many megabytes, and let its process reuse the memory of its buffers.

    It ends a pause of the garbage collector, which has nothing to find during imports.
    """
    with errors_reported():
        from odradek.network.allocator import keep_freed_memory

        importlib.import_module(COMMANDS[name][0])
    gc.freeze()  # later collections, and those at the exit, pass over the modules
    gc.enable()
    keep_freed_memory()


@contextlib.contextmanager
def errors_reported() -> Iterator[None]:
    from odradek.client.errors import CommandError

    try:
        yield
    except CommandError as error:
        click.echo(escaped(f"odradek: {error}", keep="\n\t"), err=True)
        sys.exit(error.exit_code)
    except (click.exceptions.Abort, KeyboardInterrupt):
        sys.exit(130)
    except click.ClickException as error:
        _show(error)
        sys.exit(error.exit_code)
    except click.exceptions.Exit as done:
        sys.exit(done.exit_code)
    except OSError as error:
        if is_broken_pipe(error):  # the reader of the output has gone; nothing is left to be said
            sys.stderr.close()
            sys.exit(1)
        reason = str(error) if error.filename is None else f"{error.filename!r}: {error.strerror}"
        click.echo(escaped(f"odradek: {reason}"), err=True)
        sys.exit(1)
    except UnicodeEncodeError as error:
        # An argument that is not UTF-8, or a name that the locale cannot show. The rest may be a password.
        click.echo(
            f"odradek: {error.object[error.start : error.end]!a} cannot be encoded as {error.encoding}", err=True
        )
        sys.exit(1)


def _show(error: click.ClickException) -> None:
    """One line on a command line that is wrong; a group without a command shows its help."""
    if isinstance(error, click.exceptions.NoArgsIsHelpError):
        error.show()
        return
    text = " ".join(error.format_message().split()).rstrip(".")
    context = error.ctx if isinstance(error, click.UsageError) else None
    if context is not None and (unknown := re.match(r"No such command (['\"])(.*?)\1", text)):
        text = unknown[0] + _suggestion(unknown[2], context)
    text = re.sub(r"\. Did you mean ('[^']*')\?$", r" (did you mean \1?)", text)
    where = f"; see `{context.command_path} --help`" if context is not None else ""
    click.echo(f"odradek: {text}{where}", err=True)


def _suggestion(typed: str, context: click.Context) -> str:
    from odradek.cli.terminal.suggestions import similar_command

    group = context.command
    name = similar_command(typed, group.list_commands(context)) if isinstance(group, click.Group) else None
    if name is not None:
        return f" (did you mean `{context.command_path} {name}`?)"
    if context.parent is not None and typed in COMMANDS:  # rpk has `topic produce` and `topic consume`
        return f" (did you mean `odradek {typed}`?)"
    return ""

"""``odradek users``: who may log in by SCRAM. Passwords are salted here and never leave this process."""

from __future__ import annotations

from typing import BinaryIO

import click

from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.terminal.output import rows, say
from odradek.client.admin.users import CredentialChange, alter_users, list_users, new_password, no_password
from odradek.client.errors import CommandError
from odradek.client.refusals import check_code
from odradek.network.inputs.text_files import MAX_BYTES, TextError, decode, marked_encoding
from odradek.network.protocol.errors import ErrorCode
from odradek.network.sasl.scram_credential import MAX_ITERATIONS, MECHANISMS, MIN_ITERATIONS

_mechanism = click.option(
    "--mechanism",
    type=click.Choice(list(MECHANISMS)),
    default="SCRAM-SHA-512",
    show_default=True,
    help="The SCRAM mechanism.",
)


@click.group("users")
def command() -> None:
    """List, set and delete SCRAM users."""


@command.command("list")
@click.argument("users", nargs=-1, metavar="[USER]...")
@bootstrap_option
def list_(users: tuple[str, ...], bootstrap_server: str) -> None:
    """Show users with their SCRAM mechanisms and iteration counts. Default: all users."""
    with cluster(bootstrap_server) as client:
        found = [(user, *pair) for user, own in list_users(client.call_any, users).items() for pair in own.items()]
    rows(("USER", "MECHANISM", "ITERATIONS"), found)


@command.command("set")
@click.argument("user")
@bootstrap_option
@_mechanism
@click.option(
    "--iterations",
    type=click.IntRange(MIN_ITERATIONS, MAX_ITERATIONS),
    default=MIN_ITERATIONS,
    show_default=True,
    help="Number of SCRAM hash iterations. More iterations make passwords harder to guess.",
)
@click.option(
    "--password-file",
    type=click.File("rb"),
    help="Read the password from the first line of this file, or - for standard input. Default: prompt for it.",
)
def set_(user: str, bootstrap_server: str, mechanism: str, iterations: int, password_file: BinaryIO | None) -> None:
    """Set or replace the password of USER."""
    if password_file is None:
        password = click.prompt("Password", hide_input=True, confirmation_prompt=True, err=True)
    else:
        password = _first_line(password_file)
    if not password:
        raise CommandError("the password is empty", exit_code=2)
    _alter(bootstrap_server, new_password(user, mechanism, password, iterations))
    say(f"Set the {mechanism} credential of user {user}.", user=user, mechanism=mechanism, set=True)


@command.command("delete")
@click.argument("user")
@bootstrap_option
@_mechanism
def delete(user: str, bootstrap_server: str, mechanism: str) -> None:
    """Delete the credential of USER for one mechanism."""
    _alter(bootstrap_server, no_password(user, mechanism))
    say(f"Deleted the {mechanism} credential of user {user}.", user=user, mechanism=mechanism, deleted=True)


def _first_line(file: BinaryIO) -> str:
    data = file.readline(MAX_BYTES)
    if marked_encoding(data)[1] not in (None, "UTF-8"):
        data += file.read(MAX_BYTES)  # in UTF-16 a line does not end at its newline byte
    try:
        return decode(data).partition("\n")[0]
    except TextError as error:
        raise CommandError(f"--password-file: {error}", exit_code=2) from None


def _alter(bootstrap_server: str, change: CredentialChange) -> None:
    with cluster(bootstrap_server) as client:
        ((code, message),) = alter_users(client, [change])
    check_code(code, f"user {change.name}: {message or ErrorCode.of(code).message}")

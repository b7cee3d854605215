"""Turns the error codes of responses into the errors of commands."""

from odradek.client.cures import describe
from odradek.client.errors import CommandError


def check_code(code: int, message: str | None, subject: str | None = None) -> None:
    """Raise CommandError unless the code is NONE. Its text begins with `subject`, if there is one."""
    if code:
        text = describe(code, message)
        raise CommandError(text if subject is None else f"{subject}: {text}")

"""Variables whose values come from a file (`*_FILE`) or from a command (`*_COMMAND`), or continue over lines."""

from __future__ import annotations

import re
import shutil
import subprocess

from odradek.broker.config.honoured import OF_THE_AUTHORIZER, plain_name
from odradek.broker.config.keys.broker import BROKER_KEYS
from odradek.container.configuration import names
from odradek.container.plan import Plan, RefusedError, read_secret

COMMAND_TIMEOUT_S = 60
_INIT_SCRIPTS = "/docker-entrypoint-initdb.d"

_OVERRIDING_COMMANDS = {
    "KAFKA_BROKER_ID_COMMAND": "KAFKA_BROKER_ID",
    "KAFKA_NODE_ID_COMMAND": "KAFKA_NODE_ID",
    "KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND": "KAFKA_CONTROLLER_QUORUM_VOTERS",
}
_DEFAULT_COMMANDS = {"BROKER_ID_COMMAND": "KAFKA_BROKER_ID", "RACK_COMMAND": "KAFKA_BROKER_RACK"}
_SUBSTITUTED_COMMANDS = ("HOSTNAME_COMMAND", "PORT_COMMAND")
_EXPLICIT_ADDRESSES = ("KAFKA_ADVERTISED_HOST_NAME", "KAFKA_LISTENERS", "KAFKA_ADVERTISED_LISTENERS")
_CONTINUATION = re.compile(r"(\\\\)|\\(?:\r\n|\n|\r)[ \t\f]*")
_FOLDED = re.compile(r"""("(?:\\.|[^"\\])*+"|'(?:\\.|[^'\\])*+')|\\(?=\s|$)""")
_MULTI_LINE_KEYS = ("sasl.jaas.config", "ssl.keystore.key", "ssl.keystore.certificate.chain", ".certificates")


def drop_service_links(plan: Plan) -> None:
    plan.variables = {name: value for name, value in plan.variables.items() if not names.is_service_link(name, value)}


def refuse_scripts(plan: Plan) -> None:
    """Raise `RefusedError` if the container has start-up scripts, which this image does not run.

    Start-up scripts edit files of the other images, and may be what secures the broker.
    """
    remedy = "move what it configures into variables or a mounted server.properties"
    if plan.variable("CUSTOM_INIT_SCRIPT"):
        raise RefusedError(f"CUSTOM_INIT_SCRIPT is not run by this image; {remedy}")
    if scripts := sorted(plan.layout.path(_INIT_SCRIPTS).glob("*.sh")):
        raise RefusedError(f"{scripts[0]} is not run by this image; {remedy}")


def note_unused(plan: Plan) -> None:
    plan.notes += [
        f"{name} has no effect: {why}" for name, why in sorted(names.NO_EFFECT.items()) if plan.variable(name)
    ]


def read_files(plan: Plan) -> None:
    """Set each variable `X` from the file that `X_FILE` names.

    An unreadable or empty file is refused, since the alternative would be a default password.
    """
    for name in [name for name in plan.variables if _names_a_file(name)]:
        if path := plan.variables.pop(name):
            value = read_secret(name, path)
            if not value:
                raise RefusedError(f"{name}: {path} is empty")
            plan.variables[name.removesuffix("_FILE")] = value


def _names_a_file(name: str) -> bool:
    base = name.removesuffix("_FILE")
    if base == name or not name.startswith(names.PREFIX):
        return False
    key = plain_name(names.key_of(base))
    return not names.is_key(base) or key in BROKER_KEYS or key in OF_THE_AUTHORIZER


def run_commands(plan: Plan) -> None:
    variables = plan.variables
    for name, target in _OVERRIDING_COMMANDS.items():
        if plan.variable(name):
            variables[target] = _output(plan, name)
    for name, target in _DEFAULT_COMMANDS.items():
        if plan.variable(name) and not plan.variable(target):
            variables[target] = _output(plan, name)
    if plan.variable("HOSTNAME_COMMAND") and not any(map(plan.variable, _EXPLICIT_ADDRESSES)):
        variables["KAFKA_ADVERTISED_HOST_NAME"] = "_{HOSTNAME_COMMAND}"
    for name in _SUBSTITUTED_COMMANDS:
        marker = f"_{{{name}}}"
        users = [each for each, value in variables.items() if each.startswith(names.PREFIX) and marker in value]
        if users and not plan.variable(name):
            raise RefusedError(f"{users[0]} contains {marker}, but {name} is not set")
        if users:
            output = _output(plan, name)
            variables.update({each: variables[each].replace(marker, output) for each in users})


def _output(plan: Plan, name: str) -> str:
    """Run the command in a variable, and return its output.

    Errors show neither the command nor its output, which may hold credentials.
    """
    try:
        done = subprocess.run(
            [shutil.which("bash") or "/bin/sh", "-c", plan.variables[name]],
            env={**plan.environment, **plan.variables},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=COMMAND_TIMEOUT_S,
            check=False,
        )
    except subprocess.TimeoutExpired:
        raise RefusedError(f"{name} did not finish within {COMMAND_TIMEOUT_S} s") from None
    if not done.returncode and done.stdout.strip():
        return done.stdout.strip()
    if missing := re.search(r"([\w./-]+): (command )?not found", done.stderr):
        raise RefusedError(f"{name} needs {missing[1]}, which is not in this image; set the value directly")
    raise RefusedError(f"{name} exited with status {done.returncode}" if done.returncode else f"{name} printed nothing")


def joined_lines(name: str, value: str) -> str:
    """Remove the backslashes that continue a value over several lines.

    YAML folds the line break after a backslash into a space. Such a backslash is removed only from a login module,
    outside its quotes, and from PEM text: in other values it may be part of a password.
    """
    value = _CONTINUATION.sub(r"\1", value)
    return _FOLDED.sub(r"\1", value) if names.key_of(name).endswith(_MULTI_LINE_KEYS) else value


def join_lines(plan: Plan) -> None:
    """Join the continued lines of every variable that is a setting.

    The other images write a variable into server.properties unescaped, so a final backslash continues a line.
    """
    plan.variables |= {name: joined_lines(name, value) for name, value in plan.variables.items() if names.is_key(name)}

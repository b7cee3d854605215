"""What `odradek dev` prints of a secured cluster: configuration to be pasted, and where more of it is."""

from __future__ import annotations

from dataclasses import replace

from odradek.dev.security.settings import ADMIN, USERS, DevSecurity

# Whose configuration is shown: one for whom ACLs count.
_SHOWN = "alice"


def client_texts(security: DevSecurity, bootstrap: str, *, shows_password: bool = False) -> str:
    """Return the text that tells people how to connect to the secured cluster.

    With `shows_password`, it holds the password of one user, who may write and create topics.
    """
    name = _SHOWN if security.has_users else security.names[0]
    access, files = security.access(name, bootstrap), security.files(name)
    if not shows_password:
        access = replace(access, password="PASSWORD")
    lines = [f"{security.protocol}; files for clients are in {security.directory}"]
    if security.has_users:
        lines += [
            f"users: {ADMIN} is a super user, alice can create and write to topics, bob can read, others need ACLs",
            f"`odradek` commands run as {ADMIN}; the settings below are for {name}",
        ]
        if others := [each for each in security.declared if each not in USERS]:
            lines.append(f"the settings of the cluster files' users are in {security.files(others[0]).directory}")
        if not shows_password:
            lines.append("PASSWORD is in the named files, and is shown only on a terminal")
    lines += ["", f"confluent-kafka ({files.librdkafka.name}):"]
    lines += [f'    "{key}": "{_escaped(value)}",' for key, value in access.librdkafka().items()]
    lines += ["", f"Java clients, Kafka's tools ({files.java.name}):"]
    lines += [f"    {key}={_escaped(value)}" for key, value in access.java().items()]
    lines += ["", f'Spark, format("kafka") ({files.spark.name}):']
    lines += [f"    .option({key!r}, {value!r})" for key, value in access.spark().items()]
    return "\n".join(lines) + "\n"


def _escaped(value: str) -> str:
    """Double the backslashes.

    A path on Windows has backslashes, which Python and properties files would take for escapes.
    """
    return value.replace("\\", "\\\\")

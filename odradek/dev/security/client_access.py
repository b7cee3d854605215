"""What a client has to know of a secured local cluster, in the words of the libraries that are most in use."""

from __future__ import annotations

import json
from dataclasses import dataclass, field, replace
from pathlib import Path

from odradek.dev.private_files import write_private
from odradek.dev.security.settings import ADMIN, DevSecurity
from odradek.log.files.properties_text import format_properties
from odradek.network.client.mechanisms import LOGIN_MODULES
from odradek.network.sasl.jaas import format_module

# Whose configuration is shown: one for whom ACLs count.
_SHOWN = "alice"


def login_module(mechanism: str, **options: str) -> str:
    """A value of `sasl.jaas.config`."""
    return format_module(LOGIN_MODULES[mechanism], options)


@dataclass(frozen=True)
class ClientAccess:
    """One client's. ``authority`` is the file to trust, None without TLS; no ``user``: no SASL."""

    bootstrap: str
    protocol: str
    authority: Path | None = None
    mechanism: str = ""
    user: str = ""
    password: str = field(default="", repr=False)

    def java(self) -> dict[str, str]:
        """For Java clients, Kafka's tools and `--command-config` of ours."""
        found = {"bootstrap.servers": self.bootstrap, "security.protocol": self.protocol}
        if self.authority is not None:
            found |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": str(self.authority)}
        if self.user:
            found["sasl.mechanism"] = self.mechanism
            found["sasl.jaas.config"] = login_module(self.mechanism, username=self.user, password=self.password)
        return found

    def librdkafka(self) -> dict[str, str]:
        """For confluent-kafka and the other libraries on librdkafka."""
        found = {"bootstrap.servers": self.bootstrap, "security.protocol": self.protocol}
        if self.authority is not None:
            found["ssl.ca.location"] = str(self.authority)
        if self.user:
            found |= {
                "sasl.mechanism": self.mechanism,
                "sasl.username": self.user,
                "sasl.password": self.password,
            }
        return found

    def spark(self) -> dict[str, str]:
        """Options of Spark's own connector, `format("kafka")`."""
        return {f"kafka.{name}": value for name, value in self.java().items()}


@dataclass(frozen=True)
class ClientFiles:
    """Where a client's configuration stands."""

    directory: Path
    name: str

    @property
    def java(self) -> Path:
        return self.directory / f"{self.name}.properties"

    @property
    def librdkafka(self) -> Path:
        return self.directory / f"{self.name}.json"

    @property
    def spark(self) -> Path:
        return self.directory / f"{self.name}.spark.json"

    def write(self, access: ClientAccess) -> None:
        """All of them, for nobody else to read."""
        write_private(self.java, format_properties(access.java(), "of odradek dev").encode("latin-1"))
        write_private(self.librdkafka, _json(access.librdkafka()))
        write_private(self.spark, _json(access.spark()))


def client_texts(security: DevSecurity, bootstrap: str, *, shows_password: bool = False) -> str:
    """Lines. With `shows_password` they hold the password of one user, who may write and create topics."""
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
    """A path on Windows has backslashes, which Python and properties files would take for escapes."""
    return value.replace("\\", "\\\\")


def _json(values: dict[str, str]) -> bytes:
    return json.dumps(values, indent=2).encode() + b"\n"

"""A local cluster with security: who may come in, what brokers are told of it, and what clients need.

Clients log in by SCRAM-SHA-512, whose users are kept in ZooKeeper: `odradek users` adds more while the cluster runs,
which PLAIN, with its users in the brokers' files, has no way to. The brokers' own user is PLAIN's: it has to be there
before there is a broker that could make one of SCRAM. Passwords and keys are made once and stay in
``DIRECTORY/security``.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import quote

from odradek.client.errors import MissingPrerequisiteError
from odradek.dev.security.client_access import ClientAccess, ClientFiles, login_module
from odradek.log.files.properties_text import format_properties, parse_properties
from odradek.network.client.security import client_security
from odradek.network.sasl.nonces import new_nonce
from odradek.platform import needs_extra
from odradek.platform.private_files import write_private

if TYPE_CHECKING:
    from odradek.network.socket_wrappers import SocketWrapper
    from odradek.timer.clock import Clock

BROKER = "broker"
ADMIN = "admin"
# Who may what: odradek/dev/cluster/users.py.
USERS = (ADMIN, "alice", "bob")
_CLIENT = "client"
_DECLARED = "users"
"""The folder of the declared users, whose names could be those of other files."""
_BROKERS_MECHANISM = "PLAIN"
MECHANISM = "SCRAM-SHA-512"


@dataclass(frozen=True)
class DevSecurity:
    """Holds the security settings of one cluster.

    ``protocol`` is that of its only listener, and ``directory`` has its files. ``new`` are the users whose password was
    made at this start, so any credential that ZooKeeper has for them is of another password.
    """

    protocol: str
    directory: Path
    passwords: Mapping[str, str] = field(default_factory=dict, repr=False)
    new: frozenset[str] = frozenset()
    declared: tuple[str, ...] = ()
    """The users that the cluster files name."""

    @property
    def has_users(self) -> bool:
        """Whether clients log in; then the authorizer decides what they may."""
        return self.protocol.startswith("SASL")

    @property
    def brokers_user(self) -> str:
        """The user as whom the brokers, and the code that manages them, log in."""
        return BROKER

    @property
    def authority(self) -> Path | None:
        """The certificate that clients trust; None without TLS."""
        return self.directory / "ca.pem" if self.protocol.endswith("SSL") else None

    @property
    def names(self) -> tuple[str, ...]:
        """The users who have client files. The first may do everything."""
        return tuple(dict.fromkeys((*USERS, *self.declared))) if self.has_users else (_CLIENT,)

    def files(self, name: str) -> ClientFiles:
        """Where it is."""
        if name in USERS or name not in self.declared:
            return ClientFiles(self.directory, name)
        return ClientFiles(self.directory / _DECLARED, quote(name, safe=""))

    def access(self, name: str, bootstrap: str) -> ClientAccess:
        """What that client needs."""
        if not self.has_users:
            return ClientAccess(bootstrap, self.protocol, self.authority)
        mechanism = _BROKERS_MECHANISM if name == BROKER else MECHANISM
        return ClientAccess(bootstrap, self.protocol, self.authority, mechanism, name, self.passwords[name])

    def key_file(self, broker_id: int) -> Path:
        """A broker's key and certificates."""
        return self.directory / f"broker-{broker_id}.pem"

    def wrapper(self, name: str, clock: Clock) -> SocketWrapper | None:
        """What makes that client's connections out of plain ones."""
        return client_security(self.access(name, "").java(), clock)

    def broker_settings(self, broker_id: int, listeners: Sequence[str] = ()) -> dict[str, str]:
        """Return a broker's security settings.

        `listeners` names all its listeners, unless it has only one that is named after the protocol.
        """
        settings = {} if listeners else {"security.inter.broker.protocol": self.protocol}
        if self.authority is not None:
            settings |= {
                "ssl.keystore.type": "PEM",
                "ssl.keystore.location": str(self.key_file(broker_id)),
                "ssl.truststore.type": "PEM",
                "ssl.truststore.location": str(self.authority),
            }
        if self.has_users:
            password = self.passwords[BROKER]
            own = {"username": BROKER, "password": password, f"user_{BROKER}": password}
            for listener in listeners or (self.protocol,):
                prefix = f"listener.name.{listener.lower()}"
                settings[f"{prefix}.plain.sasl.jaas.config"] = login_module(_BROKERS_MECHANISM, **own)
                settings[f"{prefix}.scram-sha-512.sasl.jaas.config"] = login_module(MECHANISM)
            settings |= {
                "sasl.enabled.mechanisms": f"{_BROKERS_MECHANISM},{MECHANISM}",
                "sasl.mechanism.inter.broker.protocol": _BROKERS_MECHANISM,
                "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
                "super.users": f"User:{ADMIN};User:{BROKER}",
            }
        return settings


def prepare(
    protocol: str,
    directory: Path,
    brokers: int,
    bootstrap: str,
    clock: Clock,
    hosts: Sequence[str] = (),
    declared: Mapping[str, str | None] | None = None,
) -> DevSecurity:
    """See that every file is there. Raises MissingPrerequisiteError where TLS can't be had.

    The brokers' certificates are also valid for `hosts`. `declared` has further users, each with its password or None.
    """
    directory = directory.absolute() / "security"
    directory.mkdir(parents=True, exist_ok=True, mode=0o700)
    passwords: dict[str, str] = {}
    new: set[str] = set()
    if protocol.startswith("SASL"):
        passwords, new = _passwords(directory / "passwords.properties", declared or {})
    security = DevSecurity(protocol, directory, passwords, frozenset(new), tuple(declared or ()) if passwords else ())
    if security.declared:
        (directory / _DECLARED).mkdir(exist_ok=True)
    if security.authority is not None:
        _certify(security, security.authority, brokers, clock, hosts)
    for name in security.names:
        security.files(name).write(security.access(name, bootstrap))
    return security


def _certify(security: DevSecurity, public: Path, brokers: int, clock: Clock, hosts: Sequence[str]) -> None:
    try:
        from odradek.dev.security.authority import Authority
    except ImportError:
        raise MissingPrerequisiteError(needs_extra("creating certificates", "security")) from None
    authority = Authority(security.directory / "authority.pem", public, clock.wall_ms())
    for broker_id in range(brokers):
        authority.provide(security.key_file(broker_id), f"broker-{broker_id}", hosts)


def _passwords(file: Path, declared: Mapping[str, str | None]) -> tuple[dict[str, str], set[str]]:
    """The declared passwords, else those of the file, else new ones; and the users whose password has changed."""
    found = parse_properties(file.read_text("latin-1")) if file.exists() else {}
    wanted = {name: declared.get(name) or found.get(name) or new_nonce() for name in (BROKER, *USERS, *declared)}
    if new := {name for name, password in wanted.items() if found.get(name) != password}:
        found |= wanted
        write_private(file, format_properties(found, "made by odradek dev").encode("latin-1"))
    return found, new

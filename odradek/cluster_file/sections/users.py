"""SCRAM users. Brokers never return a credential, so a password is compared by logging in with it."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, Self

from odradek.client.admin.users import CredentialChange, alter_users, list_users, new_password, no_password
from odradek.cluster_file.edits import Drift, Edit, Findings, Objection, Phase, Site
from odradek.cluster_file.model import DEFAULT_MECHANISM, Declaration, Secret, UserSpec
from odradek.network.client.connection import Connection
from odradek.network.client.jaas_file import JAAS_CONFIG
from odradek.network.client.mechanisms import LOGIN_MODULES
from odradek.network.client.security import client_security
from odradek.network.sasl.jaas import format_module, parse_single
from odradek.network.sasl.scram_credential import MECHANISMS, MIN_ITERATIONS
from odradek.network.socket_wrappers import AuthenticationFailed, MechanismNotOffered

_CLIENT_ID = "odradek-password-check"
_HIDDEN = "(hidden)"


@dataclass(frozen=True)
class CredentialEdit(Edit):
    """Sets the credentials of `mechanisms`, which has their iterations, and then deletes the `surplus` ones."""

    secret: Secret
    password: str | None = field(repr=False)
    mechanisms: dict[str, int]
    surplus: list[str]
    AT_ONCE = 1

    @classmethod
    def check(cls, site: Site, edits: Sequence[Self]) -> list[Objection | None]:
        (edit,) = edits
        if edit.mechanisms and edit.password is None:
            return [Objection(f"user {edit.name} needs a password, but {edit.secret} has none", is_denial=True)]
        return super().check(site, edits)

    @classmethod
    def send(cls, site: Site, edits: Sequence[Self]) -> list[Objection | None]:
        """Kafka takes only one change of a user in a request. The login's own mechanism comes last, since a broker
        may close the connections of a changed credential."""
        (edit,) = edits
        name, own = edit.name, site.security.get("sasl.mechanism")
        in_order = sorted(edit.mechanisms.items(), key=lambda pair: pair[0] == own)
        changes: list[CredentialChange] = [new_password(name, it, edit.password or "", count) for it, count in in_order]
        changes += (no_password(name, each) for each in edit.surplus)
        for change in changes:
            ((code, message),) = alter_users(site.client, [change])
            if code:
                return [edit.objection(code, message)]
        return [None]


def login_name(site: Site) -> str | None:
    """The user that the running login is, if it logs in with a name and a password."""
    if not _uses_sasl(site) or site.security.get("sasl.mechanism") not in ("PLAIN", *MECHANISMS):
        return None
    with contextlib.suppress(ValueError):
        options = parse_single(site.security.get(JAAS_CONFIG, "")).options
        return None if options.get("tokenauth", "").lower() == "true" else options.get("username")
    return None


def compare_users(site: Site, declaration: Declaration, findings: Findings) -> Iterator[Edit]:
    present = list_users(site.ask)
    for name, spec in declaration.users.items():
        if edit := _edit(site, name, spec, present.get(name, {}), findings):
            yield edit


def _edit(site: Site, name: str, spec: UserSpec, present: dict[str, int], findings: Findings) -> Edit | None:
    named = spec.mechanisms or dict.fromkeys(present or [DEFAULT_MECHANISM])
    wanted = {each: iterations or present.get(each, MIN_ITERATIONS) for each, iterations in named.items()}
    password, surplus = spec.password.read(), sorted(present.keys() - wanted.keys())
    setting = {each: iterations for each, iterations in wanted.items() if present.get(each) != iterations}
    has_changed, doubt = _try_password(site, name, spec.password, password, present) if present else _Verdict()
    risk = "it also sets the password, which was not compared" if doubt and not site.sets_passwords else ""
    drifts = [
        Drift("user", name, f"{each} iterations", str(present[each]), str(iterations), risk)
        if each in present
        else Drift("user", name, each, None, "")
        for each, iterations in setting.items()
    ]
    if has_changed:
        setting = wanted
        drifts.append(Drift("user", name, "password", _HIDDEN, _HIDDEN, "clients with the old password are locked out"))
    elif doubt and site.sets_passwords:
        setting = wanted
        drifts.append(Drift("user", name, "password", "(unknown)", _HIDDEN))
    elif doubt:
        cure = "" if password is None else "; --set-passwords sets it anyway"
        findings.notes.append(f"the password of user {name} was not compared, because {doubt}{cure}")
    drifts += [
        Drift("user", name, each, "", None, "clients that use this mechanism are locked out") for each in surplus
    ]
    phase = Phase.OWN_PASSWORD if name == login_name(site) else Phase.PASSWORDS
    return CredentialEdit(phase, tuple(drifts), spec.password, password, setting, surplus) if drifts else None


class _Verdict(NamedTuple):
    """What trying a password has shown."""

    has_changed: bool = False
    doubt: str = ""
    """Why the password could not be tried; empty if it could."""


def _try_password(site: Site, name: str, secret: Secret, password: str | None, present: dict[str, int]) -> _Verdict:
    if password is None:
        return _Verdict(doubt=f"{secret} has none")
    if not _uses_sasl(site):
        return _Verdict(doubt="this listener has no SASL")
    accepted = {each: _logs_in(site, name, each, password) for each in present}
    if False in accepted.values():
        return _Verdict(has_changed=True)
    untried = [each for each, is_accepted in accepted.items() if is_accepted is None]
    return _Verdict(doubt=f"this listener does not offer {' or '.join(untried)}" if untried else "")


def _uses_sasl(site: Site) -> bool:
    return site.security.get("security.protocol", "").strip().upper().startswith("SASL_")


def _logs_in(site: Site, user: str, mechanism: str, password: str) -> bool | None:
    """Whether a broker accepts the password; None if it does not offer the mechanism. Raises OSError."""
    client, brokers = site.client, site.client.brokers()
    login = format_module(LOGIN_MODULES[mechanism], {"username": user, "password": password})
    transport = {key: value for key, value in site.security.items() if not key.startswith("sasl.")}
    wrap = client_security({**transport, "sasl.mechanism": mechanism, JAAS_CONFIG: login}, client.clock)
    address = brokers[min(brokers) if site.broker is None else site.broker]
    try:
        Connection(address.host, address.port, _CLIENT_ID, client.clock, wrap=wrap).close()
    except MechanismNotOffered:
        return None
    except AuthenticationFailed:
        return False
    return True

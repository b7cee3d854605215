"""Compares a `Declaration` with a cluster, checks the changes, and makes them in a safe order.

Each run derives its work from what the cluster has, so a repetition finishes one that was interrupted.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import groupby

from odradek.client.errors import CommandError
from odradek.cluster_file.edits import DENIALS, Drift, Edit, Findings, Objection, Phase, Site, plain_error
from odradek.cluster_file.forms import closest
from odradek.cluster_file.model import Declaration
from odradek.cluster_file.sections.acls import compare_acls
from odradek.cluster_file.sections.configs import compare_groups
from odradek.cluster_file.sections.quotas import compare_quotas
from odradek.cluster_file.sections.topics import TopicCreation, compare_topics, read_topics
from odradek.cluster_file.sections.users import compare_users
from odradek.network.protocol.errors import ApiError
from odradek.network.socket_wrappers import AuthenticationFailed
from odradek.reporting.plurals import first_few
from odradek.timer.clock import pause
from odradek.timer.polling import wait_until

SETTLE_MS = 20_000
"""The longest wait for all brokers to know of a change."""
_PATIENCE_MS = 3_000
"""How long a broker may lag behind a change that an earlier run has made."""
_LOOK_MS = 20
_SHOWN_PROBLEMS = 20
_NEED_EARLIER_CHANGES = (Phase.OLD_ALLOWS, Phase.OLD_DENIES, Phase.REPLICAS, Phase.OWN_ACLS, Phase.OWN_PASSWORD)
_UNKNOWN_CONFIG = re.compile(r"Unknown (?:topic|group) config name: ([^\s;]+)")


class OvertakenError(CommandError):
    """Somebody else has changed the cluster since the comparison, so a new one finds what is left to do."""


@dataclass
class Rollout:
    """The changes that give a cluster what is declared, and what stands against them."""

    site: Site
    declaration: Declaration
    edits: list[Edit]
    findings: Findings
    objections: list[tuple[Edit, Objection]] = field(default_factory=list)
    done: list[Drift] = field(default_factory=list)

    @property
    def drifts(self) -> list[Drift]:
        return [drift for edit in self.edits for drift in edit.drifts]

    def check(self, *, probes_registry: bool = True) -> None:
        """Have the cluster check each change, and add its `objections`. Raises OSError and RegistryError."""
        for edits in _batches([each for each in self.edits if probes_registry or each.phase > Phase.SCHEMAS]):
            results = zip(edits, type(edits[0]).check(self.site, edits), strict=True)
            self.objections += [(edit, objection) for edit, objection in results if objection is not None]

    def problems(self, config_keys: Collection[str] = (), *, with_denials: bool = True) -> list[str]:
        """All that prevents the changes. A mistyped config gets the closest of `config_keys` as a suggestion."""
        counted = [(edit, each) for edit, each in self.objections if with_denials or not each.is_denial]
        return list(dict.fromkeys([*self.findings.problems, *(self._explained(*it, config_keys) for it in counted)]))

    def require_no_problems(self, config_keys: Collection[str] = (), *, with_denials: bool = True) -> None:
        """Raises CommandError with the `problems`."""
        if problems := self.problems(config_keys, with_denials=with_denials):
            raise CommandError(_listed("nothing was changed", problems))

    def carry_out(self, on_done: Callable[[Drift], None] = lambda _: None) -> None:
        """Make the changes, and wait until every broker knows them. It stops at the first that is refused.

        Raises CommandError, ApiError and OSError; `done` then has what is known to have been changed.
        """
        unconfirmed: list[Edit] = []
        phase = None
        for edits in _batches(self.edits):
            if edits[0].phase != phase and (phase := edits[0].phase) in _NEED_EARLIER_CHANGES:
                if lagging := self._wait_for_brokers(unconfirmed):
                    raise CommandError(f"{lagging}, so the remaining changes were not made")
                unconfirmed = []
            refused: dict[str, Objection] = {}
            for edit, objection in zip(edits, type(edits[0]).send(self.site, edits), strict=True):
                if objection is not None:
                    refused[self._explained(edit, objection, ())] = objection
                    continue
                unconfirmed.append(edit)
                for drift in edit.drifts:
                    self.done.append(drift)
                    on_done(drift)
            if refused:
                error = OvertakenError if all(each.may_pass for each in refused.values()) else CommandError
                raise error(_listed("a change was refused", list(refused)))
        if lagging := self._wait_for_brokers(unconfirmed):
            self.findings.notes.append(lagging)

    def require_agreement(self) -> None:
        """Compare again after `carry_out`, except for the subjects. Raises OvertakenError if anything differs."""
        site, declaration = replace(self.site, sets_passwords=False), replace(self.declaration, subjects={})
        left: list[str] = []

        def agrees() -> bool:
            left[:] = [str(drift) for edit in compare(site, declaration, Findings()) for drift in edit.drifts]
            return not left

        with contextlib.suppress(AuthenticationFailed):  # the login's own password has changed
            if not wait_until(agrees, site.client.clock, _PATIENCE_MS, interval_ms=_PATIENCE_MS // 10):
                raise OvertakenError(_listed("the cluster has changed meanwhile, and still differs", left))

    def _explained(self, edit: Edit, objection: Objection, config_keys: Collection[str]) -> str:
        if objection.is_denial:
            return objection.text
        key = unknown_config(objection)
        similar = closest(key, config_keys) if key else None
        hint = f"; did you mean {similar}?" if similar and similar != key else ""
        return f"{self.declaration.where(edit.kind, edit.name, key)}: {objection.text}{hint}"

    def _wait_for_brokers(self, edits: Sequence[Edit]) -> str | None:
        """Compares the changed objects again on each broker. Returns a sentence if one still differs in the end."""
        if not (edits := [each for each in edits if each.kind not in ("subject", "registry")]):
            return None
        client, changed = self.site.client, _narrowed(self.declaration, edits)
        to_do = {each[:3] for each in self.drifts} - {each[:3] for each in self.done}
        created = [each.name for each in edits if isinstance(each, TopicCreation)]
        deadline = client.clock.monotonic_ms() + SETTLE_MS
        for broker in sorted(client.brokers()):
            site = replace(self.site, broker=broker, sets_passwords=False)
            with contextlib.suppress(OSError, ApiError):  # it has stopped, or the login's own password has changed
                while lag := _lag(site, changed, to_do, created):
                    if client.clock.monotonic_ms() >= deadline:
                        return f"after {SETTLE_MS // 1000} s, broker {broker} still lacks this change: {lag}"
                    pause(client.clock, _LOOK_MS)
        return None


def prepare(site: Site, declaration: Declaration, *, probes_registry: bool = True) -> Rollout:
    """Compare, and have the cluster check each change. Changes nothing. Raises OSError and RegistryError."""
    clock = site.client.clock
    deadline = None
    while True:
        findings = Findings()
        rollout = Rollout(site, declaration, compare(site, declaration, findings), findings)
        rollout.check(probes_registry=probes_registry)
        deadline = deadline or clock.monotonic_ms() + _PATIENCE_MS
        if not any(each.may_pass for _, each in rollout.objections) or clock.monotonic_ms() >= deadline:
            return rollout
        pause(clock, _PATIENCE_MS // 10)


def compare(site: Site, declaration: Declaration, findings: Findings) -> list[Edit]:
    """The changes, in the order in which they are made. Only the sections that are declared are read."""
    edits: list[Edit] = []

    def add(section: str, right: str, found: Callable[[], Iterable[Edit]]) -> None:
        try:
            edits.extend(found())
        except ApiError as error:
            reason = f"the login needs {right}" if error.code in DENIALS else plain_error(error.code, error.message)
            findings.problems.append(f"cannot read the {section}: {reason}")

    if declaration.topics:
        add("topics", "Describe on them", lambda: compare_topics(site, declaration, findings))
    if declaration.groups:
        add("groups", "DescribeConfigs on them", lambda: compare_groups(site, declaration, findings))
    if declaration.quotas:
        add("quotas", "DescribeConfigs on the cluster", lambda: compare_quotas(site, declaration, findings))
    if declaration.acls:
        new_topics = {each.name for each in edits if isinstance(each, TopicCreation)}
        add("ACLs", "Describe on the cluster", lambda: compare_acls(site, declaration, findings, new_topics))
    if declaration.users:
        add("users", "Describe on the cluster", lambda: compare_users(site, declaration, findings))
    if declaration.subjects:
        from odradek.cluster_file.sections.subjects import compare_subjects  # others need no HTTP client

        edits += compare_subjects(site, declaration, findings)
    return sorted(edits, key=lambda each: each.phase)


def unknown_config(objection: Objection) -> str | None:
    """The config that the brokers do not know, if that is the objection."""
    found = _UNKNOWN_CONFIG.search(objection.text)
    return found[1] if found else None


def _batches(edits: Sequence[Edit]) -> Iterator[list[Edit]]:
    for (_, kind), run in groupby(edits, lambda each: (each.phase, type(each))):
        batch: list[Edit] = []
        weight = 0
        for edit in run:
            if batch and weight + edit.weight > kind.AT_ONCE:
                yield batch
                batch, weight = [], 0
            batch.append(edit)
            weight += edit.weight
        yield batch


def _narrowed(declaration: Declaration, edits: Sequence[Edit]) -> Declaration:
    changed = {(each.kind, each.name) for each in edits}
    return Declaration(
        {name: each for name, each in declaration.topics.items() if ("topic", name) in changed},
        {name: each for name, each in declaration.users.items() if ("user", name) in changed},
        {name: each for name, each in declaration.acls.items() if ("acl", name) in changed},
        {name: each for name, each in declaration.quotas.items() if ("quota", str(name)) in changed},
        {name: each for name, each in declaration.groups.items() if ("group", name) in changed},
    )


def _lag(site: Site, changed: Declaration, to_do: set[tuple[str, str, str]], created: list[str]) -> str | None:
    """A change that has been made, and that the site's broker does not show yet."""
    for edit in compare(site, changed, Findings()):
        for drift in edit.drifts:
            if drift[:3] not in to_do:
                return str(drift)
    for topic in read_topics(site, created).values() if created else ():
        if any(each.leader < 0 for each in topic.partitions.values()):
            return f"the leaders of topic {topic.name}"
    return None


def _listed(outcome: str, problems: list[str]) -> str:
    if len(problems) == 1:
        return f"{outcome}: {problems[0]}"
    return f"{outcome}:\n  " + first_few(problems, _SHOWN_PROBLEMS, "\n  ")

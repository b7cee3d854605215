"""The configs of topics and groups."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Self

from odradek.client.admin.configs import (
    DEFAULT_CONFIG,
    GROUP_RESOURCE,
    TOPIC_RESOURCE,
    alter_many_configs,
    describe_configs,
)
from odradek.client.times import duration_text
from odradek.cluster_file.edits import DENIALS, Drift, Findings, Phase, Site, ValidatedEdit, changed_keys, plain_error
from odradek.cluster_file.model import Declaration
from odradek.cluster_file.sections.config_risks import brevity_risk, risk_of
from odradek.cluster_file.translation import CONTENT_DEFAULTS, translated
from odradek.network.protocol.errors import ErrorCode

if TYPE_CHECKING:
    from odradek.network.protocol.messages.describe_configs import DescribeConfigsResourceResult

    Described = dict[str, DescribeConfigsResourceResult]

THROTTLES = ("leader.replication.throttled.replicas", "follower.replication.throttled.replicas")
"""The configs that a reassignment sets and removes."""
NO_GROUP_CONFIGS = "groups have configs only on Kafka 4, or after `odradek features enable kafka4`"

_RESOURCES = {"topic": TOPIC_RESOURCE, "group": GROUP_RESOURCE}
_OWN_SOURCES = {"topic": 1, "group": 8}
_AT_ONCE = 250
_BOOLEAN, _INT, _SHORT, _LONG, _DOUBLE, _LIST = 1, 3, 4, 5, 6, 7
_UNITS_MS = {"minutes": 60_000, "hours": 3_600_000}


@dataclass(frozen=True)
class ConfigEdit(ValidatedEdit):
    values: Mapping[str, str | None]
    in_effect: Mapping[str, str | None]
    """The value that each changed key then has, also by inheritance; None for a built-in default that is not told."""

    @property
    def needs(self) -> str:
        return f"AlterConfigs on {self.kind} {self.name}"

    @classmethod
    def request(cls, site: Site, edits: Sequence[Self], *, validate_only: bool) -> list[tuple[int, str | None]]:
        changes = {(_RESOURCES[each.kind], each.name): each.values for each in edits}
        return alter_many_configs(site.client, changes, validate_only=validate_only)


def read_configs(
    site: Site, kind: str, names: Sequence[str], findings: Findings, *, synonyms: bool = False
) -> dict[str, Described]:
    """All configs of each topic or group. One that cannot be described is left out, and is a problem."""
    found = {}
    for start in range(0, len(names), _AT_ONCE):
        some = list(names[start : start + _AT_ONCE])
        for each in describe_configs(
            site.client, _RESOURCES[kind], some, broker=site.broker, include_synonyms=synonyms
        ):
            name = each.resource_name
            if not each.error_code:
                found[name] = {entry.name: entry for entry in each.configs}
            elif each.error_code in DENIALS:
                findings.problems.append(f"the login needs DescribeConfigs on {kind} {name}")
            elif kind == "group" and each.error_code == ErrorCode.INVALID_REQUEST:
                findings.problems.append(NO_GROUP_CONFIGS)
            else:
                findings.problems.append(f"{kind} {name}: {plain_error(each.error_code, each.error_message)}")
    return found


def overrides(kind: str, described: Described) -> dict[str, str]:
    """The configs that somebody has set for a topic or group, and could remove."""
    source = _OWN_SOURCES[kind]
    return {
        key: entry.value
        for key, entry in described.items()
        if entry.config_source == source and entry.value is not None and not entry.read_only and key not in THROTTLES
    }


def portable_configs(site: Site, described: Described) -> dict[str, str]:
    """The configs with which a topic behaves in another cluster as it does in this one."""
    own = overrides("topic", described)
    inherited = {
        key: value for key in CONTENT_DEFAULTS if key in described and (value := described[key].value) is not None
    }
    found = translated(inherited | own, is_odradek=site.is_odradek)
    return {key: value for key, value in found.items() if key in own or value != CONTENT_DEFAULTS.get(key)}


def is_built_in(entry: DescribeConfigsResourceResult | None) -> bool:
    """Whether a config is set nowhere, not even for the brokers."""
    return entry is not None and entry.config_source == DEFAULT_CONFIG


def config_edits(
    site: Site, kind: str, wanted: Mapping[str, Mapping[str, str]], described: Mapping[str, Described]
) -> Iterator[ConfigEdit]:
    """The changes that leave each described topic or group with exactly the wanted configs."""
    changes = {name: found for name, each in described.items() if (found := _changes(site, kind, wanted[name], each))}
    removing = [name for name, values in changes.items() if None in values.values()]
    with_synonyms = read_configs(site, kind, removing, Findings(), synonyms=True)
    for name, values in changes.items():
        entries = with_synonyms.get(name, described[name])
        then = {key: _inherited(kind, entries[key]) if value is None else value for key, value in values.items()}
        drifts = tuple(_drift(kind, name, key, entries.get(key), value, then[key]) for key, value in values.items())
        yield ConfigEdit(Phase.CONFIGS, drifts, values, then)


def compare_groups(site: Site, declaration: Declaration, findings: Findings) -> Iterator[ConfigEdit]:
    described = read_configs(site, "group", list(declaration.groups), findings)
    return config_edits(site, "group", declaration.groups, described)


def shown(key: str, value: str) -> str:
    """A value for people."""
    return (key.endswith(".ms") and value.isdecimal() and duration_text(int(value))) or value or '""'


def _changes(site: Site, kind: str, wanted: Mapping[str, str], described: Described) -> dict[str, str | None]:
    present = overrides(kind, described)
    for key in wanted.keys() - present.keys():  # a throttle or a read-only config counts only if it is written
        if (entry := described.get(key)) and (entry.read_only or entry.config_source == _OWN_SOURCES[kind]):
            present[key] = wanted[key] if entry.value is None else entry.value

    def is_wanted(key: str, value: str | None) -> bool:
        config_type = described[key].config_type if key in described else 0
        return value is not None and _meaning(value, config_type) == _meaning(wanted[key], config_type)

    changes = changed_keys(present, wanted, lambda key: is_wanted(key, present[key]), adds_only=site.adds_only)
    if site.adds_only or not changes:
        return changes
    portable = portable_configs(site, described) if kind == "topic" else present

    def agrees(key: str) -> bool:
        """By inheritance, or as an export of this cluster would write it."""
        if key not in wanted:
            return key not in portable and translated({key: present[key]}).keys() <= wanted.keys()
        entry = described.get(key)
        # A built-in default is set all the same: Odradek's retention, syncs and minimum ISR differ once they are set.
        in_effect = None if entry is None or is_built_in(entry) else entry.value
        return is_wanted(key, portable.get(key)) or is_wanted(key, in_effect)

    return {key: value for key, value in changes.items() if not agrees(key)}


def _meaning(text: str, config_type: int) -> object:
    """What a broker makes of a value. The order of a list matters to no config of a topic or group."""
    text = text.strip()
    try:
        if config_type in (_INT, _SHORT, _LONG):
            return int(text)
        if config_type == _DOUBLE:
            return float(text.rstrip("dDfF"))
    except ValueError:
        return text
    if config_type == _LIST:
        return {each.strip() for each in text.split(",")}
    return text.lower() if config_type == _BOOLEAN else text


def _drift(
    kind: str, name: str, key: str, entry: DescribeConfigsResourceResult | None, value: str | None, then: str | None
) -> Drift:
    if entry is None or entry.value is None:
        return Drift(kind, name, key, None, shown(key, value or ""), brevity_risk(key, value))
    risk = brevity_risk(key, then) or risk_of(key, entry.value, then, is_first=is_built_in(entry))
    before = shown(key, entry.value) + ("" if entry.config_source == _OWN_SOURCES[kind] else " (default)")
    return Drift(kind, name, key, before, None if value is None else shown(key, value), risk)


def _inherited(kind: str, entry: DescribeConfigsResourceResult) -> str | None:
    """The value that holds without the override; None if the broker does not tell."""
    below = next((each for each in entry.synonyms if each.source != _OWN_SOURCES[kind] and each.value), None)
    if below is None or below.value is None:
        return None
    unit_ms = _UNITS_MS.get(below.name.rpartition(".")[2])
    return below.value if unit_ms is None else str(int(below.value) * unit_ms)

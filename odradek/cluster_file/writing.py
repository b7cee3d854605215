"""Writes a `Declaration` as the text of a cluster file, which `reading` reads as the same declaration."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping

import yaml

from odradek.client.admin.acls import ALLOW, CLUSTER_NAME, LITERAL, OPERATIONS, AclRule
from odradek.client.admin.quotas import quota_text
from odradek.client.times import duration_text
from odradek.cluster_file.model import (
    DEFAULT_MECHANISM,
    REGISTRY_ITSELF,
    Declaration,
    SchemaLink,
    SchemaSpec,
    SubjectSpec,
    UserSpec,
)
from odradek.cluster_file.rights import implied_pattern
from odradek.network.sasl.scram_credential import MIN_ITERATIONS
from odradek.schemas.registry.subjects import subject_and_version

_Keys = dict[str, object]
_UNLIMITED = 2**31


class _OneLine(dict[str, object]):
    """A mapping that is written in braces."""


class _Dumper(yaml.SafeDumper):
    def ignore_aliases(self, data: object) -> bool:
        return True

    def represent_one_line(self, data: _OneLine) -> yaml.Node:
        return self.represent_mapping(self.DEFAULT_MAPPING_TAG, data, flow_style=True)

    def represent_text(self, data: str) -> yaml.Node:
        """In other styles than double quotes, Unicode's line breaks would be read back as spaces."""
        return self.represent_scalar(self.DEFAULT_SCALAR_TAG, data, None if data.isprintable() else '"')


_Dumper.add_representer(_OneLine, _Dumper.represent_one_line)
_Dumper.add_representer(str, _Dumper.represent_text)


def to_text(declaration: Declaration, *, as_json: bool = False) -> str:
    """YAML or JSON, sorted by name. Schemas and passwords are named by the declaration's paths and variables."""
    subjects = {name: _subject(spec) for name, spec in declaration.subjects.items() if name != REGISTRY_ITSELF}
    topics = {
        name: _given(
            {
                "partitions": spec.partitions,
                "replication-factor": spec.replication_factor,
                "configs": None if spec.configs is None else _configs(spec.configs),
                "key-schema": subjects.pop(f"{name}-key", None),
                "value-schema": subjects.pop(f"{name}-value", None),
            }
        )
        for name, spec in declaration.topics.items()
    }
    users = {name: _credentials(spec) for name, spec in declaration.users.items()}
    principals: dict[str, _Keys] = {}
    for principal, rules in declaration.acls.items():
        name = principal.removeprefix("User:")
        is_user = name != principal and _may_be_key(name)
        (users.setdefault(name, {}) if is_user else principals.setdefault(principal, {}))["acls"] = _acls(rules)
    quotas: list[_Keys] = []
    for entity, values in sorted(declaration.quotas.items(), key=lambda each: str(each[0])):
        numbers = _OneLine({key: _plain(quota_text(value)) for key, value in sorted(values.items())})
        if entity.user in users and entity.user != "*" and len(entity.parts) == 1:
            users[entity.user]["quotas"] = numbers
        else:
            quotas.append({**entity.parts, "quotas": numbers})
    sections = {
        "topics": _sorted(topics),
        "users": _sorted(users),
        "principals": _sorted(principals),
        "quotas": quotas,
        "groups": _sorted({name: {"configs": _configs(each)} for name, each in declaration.groups.items()}),
        "subjects": _sorted(subjects),
        "default-compatibility": declaration.subjects.get(REGISTRY_ITSELF, SubjectSpec()).compatibility,
    }
    written = {key: value for key, value in sections.items() if value}
    if as_json:
        return json.dumps(written, indent=2, ensure_ascii=False) + "\n"
    return yaml.dump(written, Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=_UNLIMITED)


def _may_be_key(user: str) -> bool:
    return bool(user) and not user.startswith("User:")


def _sorted(objects: Mapping[str, object]) -> _Keys:
    return {name: objects[name] for name in sorted(objects)}


def _given(keys: _Keys) -> _Keys:
    return {key: value for key, value in keys.items() if value is not None}


def _plain(text: str) -> object:
    """A value that is written without quotes, and yet as exactly this text."""
    if re.fullmatch(r"0|-?[1-9][0-9]{0,24}", text):
        return int(text)
    if re.fullmatch(r"[0-9]+\.[0-9]+", text) and repr(float(text)) == text:
        return float(text)
    return {"true": True, "false": False}.get(text, text)


def _configs(configs: Mapping[str, str]) -> _Keys:
    def shown(key: str, text: str) -> object:
        value = _plain(text)
        return duration_text(value) or value if key.endswith(".ms") and type(value) is int else value

    return {key: shown(key, text) for key, text in sorted(configs.items())}


def _credentials(user: UserSpec) -> _Keys:
    secret, mechanisms = user.password, user.mechanisms or {}
    found: _Keys = {"password": _OneLine({"env": secret.env} if secret.env else {"file": str(secret.file)})}
    if not set(mechanisms.values()) <= {None, MIN_ITERATIONS}:
        found["mechanisms"] = _OneLine({name: count or MIN_ITERATIONS for name, count in sorted(mechanisms.items())})
    elif mechanisms.keys() - {DEFAULT_MECHANISM}:
        found["mechanisms"] = sorted(mechanisms)
    return found


def _acls(rules: Iterable[AclRule]) -> list[_OneLine]:
    """One line for all operations on a resource."""
    operations: dict[AclRule, list[str]] = {}
    for rule in rules:
        operations.setdefault(rule._replace(operation=""), []).append(rule.operation)
    found = []
    for rule, names in sorted(operations.items()):
        name = rule.name if rule.pattern == LITERAL else f"{rule.name}*"
        is_cluster = (rule.resource, rule.name) == ("cluster", CLUSTER_NAME)
        is_implied = rule.pattern == LITERAL if is_cluster else implied_pattern(name) == rule.pattern
        keys: _Keys = {
            rule.resource: is_cluster or name,
            "pattern": None if is_implied else rule.pattern,
            "operations": sorted(names, key=OPERATIONS.__getitem__),
            "permission": None if rule.permission == ALLOW else rule.permission,
            "host": None if rule.host == "*" else rule.host,
        }
        found.append(_OneLine(_given(keys)))
    return found


def _subject(spec: SubjectSpec) -> object:
    schemas = list(map(_schema, spec.schemas))
    more = _given({"compatibility": spec.compatibility, "earlier": list(map(_shortened, schemas[:-1])) or None})
    return _shortened((schemas[-1] if schemas else {}) | more)


def _schema(schema: SchemaSpec) -> _Keys:
    is_ambiguous = schema.file.suffix == ".json" and schema.content.get("schemaType") == "JSON"
    references = {name: _link(each) for name, each in schema.references.items()}
    keys: _Keys = {"schema": schema.file.as_posix(), "type": "JSON" if is_ambiguous else None}
    return _given(keys | {"references": references or None})


def _link(link: SchemaLink) -> object:
    if link.file is not None:
        return _OneLine({"subject": link.spelling, "file": link.file.as_posix()})
    is_plain = link.version is None and subject_and_version(link.spelling)[0] == link.spelling
    return link.spelling if is_plain else f"{link.spelling}:{link.version or 'latest'}"


def _shortened(keys: _Keys) -> object:
    return keys["schema"] if keys.keys() == {"schema"} else keys

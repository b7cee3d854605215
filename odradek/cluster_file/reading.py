"""Reads cluster files into a `Declaration`. Every mistake is a CommandError with its file and location."""

from __future__ import annotations

import graphlib
import os
from collections.abc import Iterable
from pathlib import Path

from odradek.client.admin.acls import EVERYBODY
from odradek.client.admin.configs import config_value
from odradek.client.admin.quotas import DEFAULT_ENTITY, ENTITY_TYPES
from odradek.client.errors import CommandError
from odradek.cluster_file.documents import Written, documents
from odradek.cluster_file.grammar import FILE, LEVEL, MECHANISM, RIGHTS, SCHEMA_TYPE
from odradek.cluster_file.model import (
    REGISTRY_ITSELF,
    Declaration,
    QuotaEntity,
    SchemaLink,
    SchemaSpec,
    Secret,
    SubjectSpec,
    TopicSpec,
    UserSpec,
    variable_stem,
)
from odradek.cluster_file.rights import rights_of
from odradek.network.inputs.limits import read_at_most
from odradek.network.inputs.text_files import YAML, decode
from odradek.schemas.registry.subjects import qualified, subject_and_version

MAX_BYTES = 16 << 20


def read_files(paths: Iterable[str | os.PathLike[str]]) -> Declaration:
    """What these files declare together. A file that is named twice is read once."""
    reader = _FileReader()
    for path in {os.path.realpath(each): os.fspath(each) for each in paths}.values():
        try:
            with open(path, "rb") as file:
                text = decode(read_at_most(file, MAX_BYTES), YAML)
        except OSError as error:
            raise CommandError(f"{path}: {error.strerror}", exit_code=2) from None
        except ValueError as error:
            raise CommandError(f"{path}: {error}", exit_code=2) from None
        reader.add(text, path)
    return reader.finish()


def parse_text(text: str, name: str) -> Declaration:
    """What the text of the file `name` declares."""
    reader = _FileReader()
    reader.add(text, name)
    return reader.finish()


class _FileReader:
    def __init__(self) -> None:
        self._origins: dict[tuple[str, ...], str] = {}
        self._found = Declaration(origins=self._origins)
        self._rights: dict[str, Written] = {}
        """They are expanded last, because they depend on the references of subjects."""

    def add(self, text: str, name: str) -> None:
        written = [each for each in documents(text, name) if each.value is not None]
        if not written:
            raise CommandError(f"{name}: the file is empty; write {{}} if it is meant to declare nothing", exit_code=2)
        for document in written:
            FILE.check(document, "the file")
            self._add_document(document)

    def finish(self) -> Declaration:
        found = self._found
        self._check_references()
        referring = {name: each for name, each in found.subjects.items() if any(it.references for it in each.schemas)}
        found.acls.update({who: rights_of(who, written, referring) for who, written in self._rights.items()})
        return found

    def _add_document(self, document: Written) -> None:
        for name, each in document.get("topics").pairs.items():
            self._add_topic(name, each)
        for name, each in document.get("users").pairs.items():
            self._add_user(name, each)
        for name, each in document.get("principals").pairs.items():
            self._add_principal(name, each)
        for each in document.get("quotas").items:
            entity = QuotaEntity(*(each.get(kind).text if kind in each.pairs else None for kind in ENTITY_TYPES))
            if not entity.parts or (entity.ip and len(entity.parts) > 1):
                raise each.error("a quota needs a user, a client-id, both of them, or an ip")
            self._add_quotas(entity, each.get("quotas"))
        for name, each in document.get("groups").pairs.items():
            self._claim("group", name, each)
            if (configs := self._configs("group", name, each)) is not None:
                self._found.groups[name] = configs
        for name, each in document.get("subjects").pairs.items():
            self._add_subject(name, each)
        if level := LEVEL.chosen(document.get("default-compatibility")):
            self._claim("registry", "default-compatibility", document.get("default-compatibility"))
            self._found.subjects[REGISTRY_ITSELF] = SubjectSpec(compatibility=level)

    def _claim(self, kind: str, name: str, written: Written) -> None:
        if (kind, name) in self._origins:
            raise written.error(f"{kind} {name} is also defined at {self._origins[kind, name]}; keep one of the two")
        self._origins[kind, name] = written.origin

    def _add_topic(self, name: str, written: Written) -> None:
        self._claim("topic", name, written)
        partitions, factor = (int(written.get(key).text or 0) or None for key in ("partitions", "replication-factor"))
        self._found.topics[name] = TopicSpec(partitions, factor, self._configs("topic", name, written))
        for part in ("key", "value"):
            if f"{part}-schema" in written.pairs:
                self._add_subject(f"{name}-{part}", written.get(f"{part}-schema"))

    def _configs(self, kind: str, name: str, owner: Written) -> dict[str, str] | None:
        if "configs" not in owner.pairs:
            return None
        pairs = owner.get("configs").pairs
        self._origins.update({(kind, name, key): each.origin for key, each in pairs.items()})
        return {key: config_value(key, ",".join(it.text for it in each.items)) for key, each in pairs.items()}

    def _add_principal(self, principal: str, written: Written) -> None:
        self._claim("principal", principal, written)
        if not RIGHTS.keys().isdisjoint(written.pairs):
            self._rights[principal] = written

    def _add_user(self, name: str, written: Written) -> None:
        # Brokers accept any name for a SCRAM user. An odd one is meant if its password's variable repeats it.
        is_meant = written.get("password").get("env").text.startswith(f"{variable_stem(name)}_")
        if name.startswith("User:") or not name:
            if not is_meant or not RIGHTS.keys().isdisjoint(written.pairs):
                bare = name.removeprefix("User:")
                raise written.error(
                    f"write the user's name without its type: {bare}" if bare else "a user needs a name"
                )
            self._claim("user", name, written)  # its rights are under `principals`
        elif f"User:{name}" == EVERYBODY and not is_meant and not written.pairs.keys() <= RIGHTS.keys():
            raise written.error(f"the user * can have only rights; default quotas go to `user: {DEFAULT_ENTITY}`")
        else:
            self._add_principal(f"User:{name}", written)
        if "quotas" in written.pairs:
            self._add_quotas(QuotaEntity(user=name), written.get("quotas"))
        password, given = written.get("password"), written.get("mechanisms")
        mechanisms: dict[str, int | None] = {key: int(each.text) for key, each in given.pairs.items()}
        if not isinstance(given.value, dict):
            mechanisms = {str(MECHANISM.chosen(each)): None for each in given.items}
        if "mechanisms" in written.pairs and not (password.pairs and mechanisms):
            raise given.error("mechanisms needs a password and at least one mechanism")
        if password.pairs:
            file = _beside(password.get("file")) if "file" in password.pairs else None
            self._found.users[name] = UserSpec(Secret(password.get("env").text or None, file), mechanisms or None)

    def _add_quotas(self, entity: QuotaEntity, written: Written) -> None:
        self._claim("quota", str(entity), written)
        self._found.quotas[entity] = {key: float(each.text.replace("_", "")) for key, each in written.pairs.items()}

    def _add_subject(self, name: str, written: Written) -> None:
        self._claim("subject", name, written)
        has_schema = bool(written.text or written.get("schema").text)
        if not has_schema and written.pairs.keys() != {"compatibility"}:
            raise written.error(f"subject {name} needs the key schema")
        schemas = tuple(_schema(each, name) for each in [*written.get("earlier").items, written]) if has_schema else ()
        self._found.subjects[name] = SubjectSpec(schemas, LEVEL.chosen(written.get("compatibility")))

    def _check_references(self) -> None:
        try:
            in_order(self._found.subjects)
        except LookupError as error:
            subject, problem = error.args
            raise CommandError(f"{self._origins['subject', subject]}: {problem}", exit_code=2) from None


def position_of(link: SchemaLink, subjects: dict[str, SubjectSpec]) -> int | None:
    """Which of its subject's declared schemas a reference means; None if it means none of them."""
    files = [each.file for each in subjects.get(link.subject, SubjectSpec()).schemas]
    if link.file is not None:
        return files.index(link.file) if link.file in files else None
    return len(files) - 1 if files and link.version is None else None


def in_order(subjects: dict[str, SubjectSpec]) -> list[tuple[str, int]]:
    """Each schema as its subject and position, after those that it refers to and the earlier ones of its subject.

    Raises LookupError with a subject and what is wrong with its references.
    """
    sorter: graphlib.TopologicalSorter[tuple[str, int]] = graphlib.TopologicalSorter()
    for name, spec in subjects.items():
        for position, schema in enumerate(spec.schemas):
            sorter.add((name, position), *([(name, position - 1)] if position else []))
            for link in schema.references.values():
                if (at := position_of(link, subjects)) is not None:
                    sorter.add((name, position), (link.subject, at))
                elif link.file is not None:
                    raise LookupError(name, f"{link.file} is not among the schemas of subject {link.subject}")
    try:
        return list(sorter.static_order())
    except graphlib.CycleError as error:
        cycle = [name for name, _ in error.args[1]]
        raise LookupError(cycle[0], f"the references form a cycle: {', '.join(cycle)}") from None


def _schema(written: Written, subject: str) -> SchemaSpec:
    from odradek.schemas.files import read_schema_file  # only files with schemas need the registry's modules

    named = written if written.text else written.get("schema")
    try:
        content = read_schema_file(str(_beside(named)), SCHEMA_TYPE.chosen(written.get("type")))
    except ValueError as error:
        raise named.error(str(error)) from None
    references = {name: _link(each, subject) for name, each in written.get("references").pairs.items()}
    return SchemaSpec(_beside(named), content, references)


def _link(written: Written, owner: str) -> SchemaLink:
    name, version = subject_and_version(written.text) if written.text else (written.get("subject").text, "")
    number, file = int(version) if version.isdecimal() else None, None if written.text else _beside(written.get("file"))
    return SchemaLink(qualified(name, owner).removeprefix(":.:"), name, number, file)


def _beside(written: Written) -> Path:
    """The path that a file names, which is relative to that file."""
    if "\0" in written.text:
        raise written.error("a path cannot contain a NUL character")
    return Path(os.path.abspath(Path(written.file).parent / written.text))

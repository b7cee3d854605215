"""The ACLs that a principal's `produces`, `consumes` and `acls` stand for."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from odradek.client.admin.acls import ALLOW, CLUSTER_NAME, LITERAL, PREFIXED, RESOURCES, AclRule
from odradek.cluster_file.documents import Written
from odradek.cluster_file.grammar import OPERATION, PATTERN, PERMISSION
from odradek.cluster_file.model import SchemaSpec, SubjectSpec
from odradek.schemas.registry.subjects import acl_topic

# Read and Write imply Describe. The registry asks for Write on a subject's topic to register, and for Describe to read.
_SHORT_FORMS = {
    ("produces", "topics"): ("topic", "write"),
    ("produces", "transactional-ids"): ("transactional-id", "write"),
    ("produces", "subjects"): ("topic", "write"),
    ("consumes", "topics"): ("topic", "read"),
    ("consumes", "groups"): ("group", "read"),
    ("consumes", "subjects"): ("topic", "describe"),
}


def rights_of(principal: str, written: Written, subjects: Mapping[str, SubjectSpec]) -> frozenset[AclRule]:
    """All ACLs of a principal. `subjects` has those of the files that have references. Raises CommandError."""
    short = set(_short_forms(principal, written))
    listed = {rule for each in written.get("acls").items for rule in _long_form(principal, each)}
    return frozenset(short | listed | set(_for_references(short, subjects)))


def implied_pattern(name: str) -> str | None:
    """The pattern of a resource that is written without one; None if its name has a star that is no wildcard."""
    if name == "*" or "*" not in name:
        return LITERAL
    return None if "*" in name[:-1] else PREFIXED


def _name_and_pattern(written: Written, pattern: str | None = None) -> tuple[str, str]:
    name = written.text
    if (pattern := pattern or implied_pattern(name)) is None:
        raise written.error("* is a wildcard only at the end of a name; for this very name, write `pattern: literal`")
    return (name, LITERAL) if pattern == LITERAL or name == "*" else (name.removesuffix("*"), PREFIXED)


def _short_forms(principal: str, written: Written) -> Iterator[AclRule]:
    for (form, key), (resource, operation) in _SHORT_FORMS.items():
        given = written.get(form)
        for each in (given if key == "topics" and not isinstance(given.value, dict) else given.get(key)).items:
            name, pattern = _name_and_pattern(each)
            yield AclRule(principal, resource, acl_topic(name) if key == "subjects" else name, operation, pattern)


def _long_form(principal: str, written: Written) -> Iterator[AclRule]:
    kinds = [kind for kind in RESOURCES if kind in written.pairs]
    if len(kinds) != 1:
        raise written.error(f"an ACL needs exactly one of the keys {', '.join(RESOURCES)}")
    if not written.get("operations").items:
        raise written.error("an ACL needs at least one operation")
    name, pattern = _name_and_pattern(written.get(kinds[0]), PATTERN.chosen(written.get("pattern")))
    name = CLUSTER_NAME if kinds == ["cluster"] else name
    permission = PERMISSION.chosen(written.get("permission")) or ALLOW
    host = written.get("host").text if "host" in written.pairs else "*"
    for each in written.get("operations").items:
        yield AclRule(principal, kinds[0], name, str(OPERATION.chosen(each)), pattern, permission, host)


def _for_references(short: set[AclRule], subjects: Mapping[str, SubjectSpec]) -> Iterator[AclRule]:
    """A client reads the subjects that its schemas refer to. Protobuf's serializers also register each import, under
    the name of its file."""
    on_topics = [rule for rule in short if rule.resource == "topic"]
    for rule in on_topics:
        writes = rule.operation == "write"
        reached = [name for name in subjects if rule.covers(acl_topic(name))]
        for subject in reached:
            for schema in subjects[subject].schemas:
                for name, link in schema.references.items():
                    if not any(each.covers(acl_topic(link.subject)) for each in on_topics):
                        yield AclRule(rule.principal, "topic", acl_topic(link.subject), "describe")
                    if writes and _is_protobuf(schema) and not rule.covers(name):
                        yield AclRule(rule.principal, "topic", acl_topic(name), "write")
                    if link.subject in subjects and link.subject not in reached:
                        reached.append(link.subject)


def _is_protobuf(schema: SchemaSpec) -> bool:
    return schema.content.get("schemaType") == "PROTOBUF"

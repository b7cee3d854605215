"""The keys of a cluster file. Both the checks of a file and the JSON Schema for editors come from this declaration."""

from __future__ import annotations

from odradek.client.admin.acls import OPERATIONS, PATTERNS, PERMISSIONS, RESOURCES
from odradek.client.admin.quotas import DEFAULT_ENTITY
from odradek.cluster_file.forms import (
    ChoiceForm,
    CountForm,
    EitherForm,
    Form,
    KeysForm,
    ListForm,
    NamesForm,
    SecretForm,
    TextForm,
    ValueForm,
)
from odradek.network.sasl.scram_credential import MAX_ITERATIONS, MECHANISMS, MIN_ITERATIONS


def _one_or_more(about: str, item: Form) -> Form:
    return EitherForm(about, (ListForm("", item), item))


_NAME = TextForm("")
_ANY = r"[\s\S]*"
"""Brokers also accept an empty name for a client id, a user and a host."""
_TOPIC = TextForm("", r"(?!\.\.?$)[a-zA-Z0-9._-]{1,249}", "at most 249 letters, digits, '.', '_' and '-'")
_TOPICS = TextForm("", r"[a-zA-Z0-9._-]{1,249}\*?|\*", "a topic's name, or a prefix followed by *")
_PREFIXES = "A name that ends with * is a prefix."

_VALUE = ValueForm("")
_CONFIGS = NamesForm(
    "All configs that differ from the brokers' defaults; others are removed. A key that ends in .ms takes durations "
    "such as 30d.",
    _NAME,
    EitherForm("", (_VALUE, ListForm("", _VALUE))),
)

OPERATION = ChoiceForm("", OPERATIONS)
PATTERN = ChoiceForm("Default: prefixed if the name ends with *, and otherwise literal.", PATTERNS)
PERMISSION = ChoiceForm("Default: allow.", PERMISSIONS)
_ACL = KeysForm(
    "Operations on one resource.",
    {
        **{kind: TextForm(f"The name of the {kind}. {_PREFIXES}") for kind in RESOURCES},
        "cluster": TextForm("The cluster itself.", "true|True|TRUE|kafka-cluster", "true"),
        "operations": _one_or_more("What is allowed or denied.", OPERATION),
        "permission": PERMISSION,
        "pattern": PATTERN,
        "host": TextForm("The client's IP address, or a subnet such as 10.0.0.0/8. Default: any.", _ANY),
    },
    required=("operations",),
)
_SUBJECTS = _one_or_more(f"Subjects that are not named after these topics. {_PREFIXES}", _NAME)
_PRODUCES = KeysForm(
    "",
    {
        "topics": _one_or_more(_PREFIXES, _TOPICS),
        "transactional-ids": _one_or_more(_PREFIXES, _NAME),
        "subjects": _SUBJECTS,
    },
)
RIGHTS: dict[str, Form] = {
    "produces": EitherForm(
        "The topics that it writes to, and whose schemas it registers.", (ListForm("", _TOPICS), _TOPICS, _PRODUCES)
    ),
    "consumes": KeysForm(
        "The topics that it reads with their schemas, and the groups that it joins.",
        {"topics": _one_or_more(_PREFIXES, _TOPICS), "groups": _one_or_more(_PREFIXES, _NAME), "subjects": _SUBJECTS},
    ),
    "acls": ListForm("Further ACLs. With produces and consumes, these are all that it has; others are removed.", _ACL),
}

_NUMBER = TextForm("", r"-?([0-9][0-9_]{0,308}(\.[0-9]+)?([eE][+-]?[0-9]{1,3})?|inf|nan)", "a number")
_CLIENT_QUOTAS = ("producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate")
_ALL_QUOTAS = "All its quotas; others are removed."
_OR_DEFAULT = f"A name, or {DEFAULT_ENTITY}."
_QUOTA = KeysForm(
    "The quotas of a user, a client id, both together, or an IP address.",
    {
        "user": TextForm(_OR_DEFAULT, _ANY),
        "client-id": TextForm(_OR_DEFAULT, _ANY),
        "ip": TextForm(f"An address, or {DEFAULT_ENTITY}."),
        "quotas": KeysForm(_ALL_QUOTAS, dict.fromkeys((*_CLIENT_QUOTAS, "connection_creation_rate"), _NUMBER)),
    },
    required=("quotas",),
)

MECHANISM = ChoiceForm("", MECHANISMS)
_ITERATIONS = KeysForm("", dict.fromkeys(MECHANISMS, CountForm("Iterations.", MIN_ITERATIONS, MAX_ITERATIONS)))
_USER = KeysForm(
    "The principal User:NAME. The name * stands for every user.",
    {
        "password": SecretForm(
            "Where the SCRAM password is.",
            {"env": TextForm("An environment variable."), "file": TextForm("A file, of which the first line counts.")},
        ),
        "mechanisms": EitherForm(
            "All its SCRAM mechanisms; others are removed. Default: those that it has, or SCRAM-SHA-512.",
            (ListForm("", MECHANISM), MECHANISM, _ITERATIONS),
        ),
        **RIGHTS,
        "quotas": KeysForm(_ALL_QUOTAS, dict.fromkeys(_CLIENT_QUOTAS, _NUMBER)),
    },
)

LEVEL = ChoiceForm(
    "The compatibility level.",
    ("NONE", *(f"{way}{reach}" for way in ("BACKWARD", "FORWARD", "FULL") for reach in ("", "_TRANSITIVE"))),
)
SCHEMA_TYPE = ChoiceForm("Default: what the file's name and text suggest.", ("AVRO", "PROTOBUF", "JSON"))
_FILE = TextForm("A schema file, relative to this file.")
_REFERENCE = EitherForm(
    "SUBJECT for its current schema, SUBJECT:VERSION, or a subject and one of its earlier files.",
    (_NAME, KeysForm("", {"subject": _NAME, "file": _FILE}, required=("subject", "file"))),
)
_SCHEMA: dict[str, Form] = {
    "schema": _FILE,
    "type": SCHEMA_TYPE,
    "references": NamesForm("The schemas that it uses, by the names that it has for them.", _NAME, _REFERENCE),
}
_EARLIER = ListForm(
    "Earlier versions that must exist too, the oldest first.",
    EitherForm("", (_FILE, KeysForm("", _SCHEMA, required=("schema",)))),
)
_SUBJECT = EitherForm("", (_FILE, KeysForm("", {**_SCHEMA, "compatibility": LEVEL, "earlier": _EARLIER})))

_TOPIC_KEYS = KeysForm(
    "",
    {
        "partitions": CountForm("It can only grow. Default: the brokers' num.partitions.", 1, 2**31 - 1),
        "replication-factor": CountForm("A change moves replicas. Default: that of the brokers.", 1, 2**15 - 1),
        "configs": _CONFIGS,
        "key-schema": EitherForm("The subject TOPIC-key.", _SUBJECT.forms),
        "value-schema": EitherForm("The subject TOPIC-value.", _SUBJECT.forms),
    },
)

FILE = KeysForm(
    "What a cluster has, for `odradek apply`. Keys that begin with x- are ignored, and can hold anchors.",
    {
        "topics": NamesForm("Topics by name.", _TOPIC, _TOPIC_KEYS),
        "users": NamesForm("Users by name.", TextForm("", _ANY), _USER),
        "principals": NamesForm(
            "The rights of principals that are no users.",
            TextForm("", r"[^:]*:[\s\S]*", "TYPE:NAME, such as Group:operators"),
            KeysForm("", RIGHTS),
        ),
        "quotas": ListForm("Quotas of others than single users.", _QUOTA),
        "groups": NamesForm("Consumer and share groups by id.", _NAME, KeysForm("", {"configs": _CONFIGS})),
        "subjects": NamesForm("Subjects of the schema registry by name.", _NAME, _SUBJECT),
        "default-compatibility": ChoiceForm("The level of subjects that have none of their own.", LEVEL.choices),
    },
    ignored=r"^(x-|\$schema$)",
)


def json_schema() -> dict[str, object]:
    """The JSON Schema of a cluster file."""
    return {"$schema": "http://json-schema.org/draft-07/schema#", "title": "Odradek cluster file"} | FILE.json_schema()

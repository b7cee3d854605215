"""Cluster files as people write them, and as `export` does."""

import json
import textwrap
import tracemalloc
from dataclasses import replace

import jsonschema
import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from odradek.client.admin.acls import OPERATIONS, PATTERNS, PERMISSIONS
from odradek.client.errors import CommandError
from odradek.cluster_file import documents, reading
from odradek.cluster_file.export import password_variables
from odradek.cluster_file.grammar import json_schema
from odradek.cluster_file.model import AclRule, Declaration, QuotaEntity, Secret, TopicSpec, UserSpec
from odradek.cluster_file.reading import parse_text, read_files
from odradek.cluster_file.writing import to_text
from tests import sized

FULL = """\
x-small: &small {partitions: 1, configs: {retention.ms: 1h}}
topics:
  orders:
    <<: *small
    partitions: 010
    value-schema: {schema: order.proto, references: {money.proto: money}, compatibility: FULL}
  no: *small
users:
  billing:
    password: {env: BILLING}
    produces: {topics: [orders], transactional-ids: billing-*}
    consumes: {topics: [no], groups: [1:30], subjects: [audit-value]}
    quotas: {consumer_byte_rate: 10000000}
  reader:
    consumes: {topics: ord*}
    acls:
      - {cluster: true, operations: [describe], permission: deny, host: 10.0.0.1}
quotas:
  - {ip: <default>, quotas: {connection_creation_rate: 5}}
groups:
  billing: {configs: {consumer.session.timeout.ms: 1m}}
subjects:
  money: money.proto
"""


@pytest.fixture
def folder(tmp_path):
    for name in ("order.proto", "money.proto"):
        (tmp_path / name).write_text('syntax = "proto3"; message M {}')
    (tmp_path / "c.yaml").write_text(FULL)
    return tmp_path


def refusal(text):
    with pytest.raises(CommandError) as caught:
        parse_text(textwrap.dedent(text), "c.yaml")
    assert caught.value.exit_code == 2
    return str(caught.value)


@pytest.mark.parametrize("loader", [yaml.CBaseLoader, yaml.BaseLoader])
def test_values_keep_their_text(folder, monkeypatch, loader):
    monkeypatch.setattr(documents, "_LOADER", loader)
    found = read_files([folder / "c.yaml"])
    hour = {"retention.ms": "3600000"}
    assert found.topics == {"orders": TopicSpec(10, None, hour), "no": TopicSpec(1, None, hour)}
    assert AclRule("User:billing", "group", "1:30", "read") in found.acls["User:billing"]
    assert found.groups == {"billing": {"consumer.session.timeout.ms": "60000"}}


def test_the_short_forms_reach_the_subjects_that_schemas_refer_to(folder):
    acls = read_files([folder / "c.yaml"]).acls
    assert {rule[1:5] for rule in acls["User:billing"]} == {
        ("topic", "orders", "write", "literal"),
        ("transactional-id", "billing-", "write", "prefixed"),
        ("topic", "no", "read", "literal"),
        ("group", "1:30", "read", "literal"),
        ("topic", "audit", "describe", "literal"),
        ("topic", "money", "describe", "literal"),
        ("topic", "money.proto", "write", "literal"),
    }
    assert {rule[1:] for rule in acls["User:reader"]} == {
        ("topic", "ord", "read", "prefixed", "allow", "*"),
        ("topic", "money", "describe", "literal", "allow", "*"),
        ("cluster", "kafka-cluster", "describe", "literal", "deny", "10.0.0.1"),
    }


@pytest.mark.parametrize(
    "saved",
    [
        FULL.replace("\n", "\r\n").encode("utf-8-sig"),
        FULL.encode("utf-16"),
        f"# caf\xe9\n{FULL}".encode("latin-1"),
        f"---\n{FULL.replace('users:', '---' + chr(10) + 'users:')}...\n".encode(),
    ],
    ids=["windows", "utf-16", "latin-1-comment", "documents"],
)
def test_files_as_editors_save_them(folder, saved):
    (folder / "saved.yaml").write_bytes(saved)
    assert read_files([folder / "saved.yaml"]) == read_files([folder / "c.yaml"])


@pytest.mark.parametrize("options", [{}, {"ensure_ascii": False}, {"indent": 1, "separators": (",", "\n:")}])
def test_json_is_read_as_json(options):
    name = "launch \U0001f680 \x7f\x85\u2028 \\ud83d"
    text = json.dumps({"x-note": name, "groups": {name: {"configs": {"a": "null", "b": 1.50}}}}, **options)
    assert parse_text(text, "c.json").groups == {name: {"a": "null", "b": "1.5"}}


def test_json_with_tabs_is_read():
    text = json.dumps({"$schema": "x", "topics": {"t": {"configs": {"preallocate": True}}, "u": None}}, indent="\t")
    assert parse_text(text, "c.json").topics == {"t": TopicSpec(configs={"preallocate": "true"}), "u": TopicSpec()}


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("topcs: {}", "1: unknown key 'topcs' in the file; did you mean topics?"),
        ("topics:\n t:\n  replicationFactor: 3", "3: unknown key 'replicationFactor' in t; did you mean replication-f"),
        ("topics:\n t:\n u:\n t:", "4: the key 't' is repeated; merge it with that in line 2"),
        ("topics: {t: {partitions: 0}}", "1: partitions must be an integer from 1 to"),
        ("topics: {t: {partitions: }}", "1: partitions must be an integer"),
        ("topics:\n t:\n  partitions:3", "2: t must be a mapping; write `key: value`"),
        ("topics: {t: {configs: {retention.ms: }}}", "1: retention.ms must be a single value"),
        ("topics: [a, b]", "1: topics must be a mapping; write `NAME: ...` for each, without dashes or brackets"),
        ("users: {u: {consumes: [t]}}", "1: consumes must be a mapping; its keys are topics, groups, subjects"),
        ("topics: {t: {configs: {cleanup.policy: compact,delete}}}", "put a value with commas in quotes"),
        ("users: {u: {password: {env: $P}}}", "1: env must be the name of a variable, without $"),
        ("topics: {a b: }", "1: a name in topics must be at most 249 letters"),
        ("topics:\n\tt:", "2: invalid YAML or JSON: found character that cannot start any token"),
        ("topics:\n t:\n  partitions:\xa06\n  configs: {}", "; replace the no-break space"),
        ("```yaml\ntopics: {}\n```", "; remove the Markdown fence"),
        ("users: {u: {produces: [*]}}", "; put * in quotes"),
        ("users: {u: {produces: [a*b]}}", "1: an item of produces must be a topic's name, or a prefix"),
        ("users: {u: {consumes: {groups: a*b}}}", "1: * is a wildcard only at the end of a name"),
        ("users: {u: {acls: [{topic: t, operations: [reed]}]}}", "cannot be 'reed'; did you mean read?"),
        ("users: {u: {acls: [{topic: t, group: g, operations: read}]}}", "1: an ACL needs exactly one of the keys"),
        ("users: {u: {acls: [{topic: t, operations: []}]}}", "1: an ACL needs at least one operation"),
        ("users: {u: {acls: [{topic: t, operations: all, permission: }]}}", "1: permission must be a single value"),
        ("users: {u: {acls: [{cluster: false, operations: all}]}}", "1: cluster must be true"),
        ("users: {'User:u': }", "1: write the user's name without its type: u"),
        ("users: {'*': {quotas: }}", "1: the user * can have only rights"),
        ("users: {u: {quotas: {producer_byte_rate: 1MB}}}", "1: producer_byte_rate must be a number, not '1MB'"),
        ("users: {u: {quotas: }}\nquotas: [{user: u, quotas: }]", "2: quota user u is also defined at c.yaml:1"),
        ("quotas: [{user: u, ip: 10.0.0.1, quotas: }]", "1: a quota needs a user, a client-id, both of them, or an ip"),
        ("subjects: {s: missing.avsc}", "missing.avsc: No such file or directory"),
        ("topics: !include more.yaml", "1: YAML tags are not supported"),
        ("topics: &a {t: *a}", "1: this alias has no anchor before it"),
        ('{"users": {"u": {"consumes": {"groups": ["a", // old\n "b"]}}}}', "1: comments begin with #"),
        ('{"topics": {\n// ours\n"t": null}}', "2: comments begin with #"),
        ("# nothing", " the file is empty"),
        ("x-a: " + "[" * 30 + "]" * 30, "1: the file is nested too deeply"),
        ("x-a: " + "[" * 100_000, " nest"),
        (
            "x-0: &a0 [a, a]\n" + "".join(f"x-{n + 1}: &a{n + 1} [*a{n}, *a{n}]\n" for n in range(40)),
            "the file has more than 1,000,000 values",
        ),
    ],
    ids=lambda each: each[:40],
)
def test_a_mistake_is_named_with_its_line(text, message):
    found = refusal(text)
    assert found.startswith("c.yaml:")
    assert message in found


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('{"topcs": {}}', "/: unknown key 'topcs' in the file"),
        ('{"topics": {"t": null, "t": {}}}', "/topics: the key 't' is repeated"),
        ('{"topics": {"a.b": {"partitions": 0}}}', "/topics/a.b/partitions: partitions must be an integer"),
        ('{"quotas": [{"ip": "::1", "quotas": {}}, {"quotas": {}}]}', "/quotas/1: a quota needs a user"),
        ('{"groups": {"a\\nb": 1}}', "/groups/'a\\nb': "),
        ('{"groups": {"\\ud83d": null}}', "/groups: a text has half of a surrogate pair"),
        ('{"users": {"u": {"password=hunter2": 1}}}', "/users/u: unknown key 'password...' in u"),
        ('{"x-a": ' + "[" * 30 + "]" * 30 + "}", f"/x-a{'/0' * 20}: the file is nested too deeply"),
    ],
    ids=lambda each: each[:40],
)
def test_a_mistake_in_json_is_named_with_its_path(text, message):
    assert refusal(text).startswith(f"c.yaml:{message}")


def test_numbers_in_json_keep_their_text():
    numbers = {"a": "1.50", "b": "1e400", "c": "-0", "d": "9" * 5000, "e": "NaN", "f": "false"}
    configs = ", ".join(f'"{key}": {value}' for key, value in numbers.items())
    assert parse_text('{"groups": {"g": {"configs": {' + configs + "}}}}", "c.json").groups == {"g": numbers}


@pytest.mark.parametrize("item", ["[]", "[[[[]]]]", '{"a":0}', "10"])
def test_json_beyond_the_limit_is_refused_before_its_values_are_built(item):
    text = '{"x-a": [' + f"{item}," * (documents.MAX_VALUES + 1) + "0]}"
    tracemalloc.start()
    try:
        assert "more than 1,000,000 values" in refusal(text)
        assert tracemalloc.get_traced_memory()[1] < 10 * len(text)
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("item", [[], {}, 0, '\\",:[{,,,,', "\\"])
def test_json_may_have_as_many_values_as_the_limit(monkeypatch, item):
    monkeypatch.setattr(documents, "MAX_VALUES", 100)
    assert parse_text(json.dumps({"x-a": [item] * 97}), "c.json").topics == {}
    assert "more than" in refusal(json.dumps({"x-a": [item] * 98}))


@pytest.mark.parametrize(
    "password", ["hunter2", "{hunter2}", "[hunter2]", "*hunter2", "!hunter2", '"hunter2', "{a: hunter2}"]
)
def test_a_misplaced_password_is_not_repeated(password):
    assert "hunter2" not in refusal(f"users:\n  u:\n    password: {password}\n")


@pytest.mark.parametrize(
    "keys", ["password:hunter2", "password=hunter2", "password hunter2", "password: {env: hunter2!}"]
)
def test_a_password_in_a_mistyped_key_is_not_repeated(keys):
    assert "hunter2" not in refusal(f"users: {{u: {{{keys}}}}}")


def test_an_object_of_two_files_is_refused(folder):
    (folder / "d.yaml").write_text("\nsubjects: {orders-value: order.proto}")
    assert read_files([folder / "c.yaml", folder / "." / "c.yaml"]).topics
    with pytest.raises(CommandError, match=r"d.yaml:2: subject orders-value is also defined at .*c.yaml:6"):
        read_files([folder / "c.yaml", folder / "d.yaml"])


def test_a_cycle_of_references_is_refused(folder):
    (folder / "c.yaml").write_text("subjects: {a: {schema: money.proto, references: {self: a}}}")
    with pytest.raises(CommandError, match=r"c.yaml:1: the references form a cycle"):
        read_files([folder / "c.yaml"])


def test_a_large_file_is_refused(folder):
    (folder / "c.yaml").write_bytes(b"#" * (reading.MAX_BYTES + 1))
    with pytest.raises(CommandError, match="larger than 16 MiB"):
        read_files([folder / "c.yaml"])


def test_the_json_schema_takes_what_the_reader_takes():
    validator = jsonschema.Draft7Validator(json_schema())
    validator.check_schema(json_schema())
    validator.validate(yaml.safe_load(FULL.replace(" no:", " 'no':")))
    for wrong in ("topcs: {}", "topics: {t: {partitions: 0}}", "users: {u: {password: x}}", "users: {u: {acls: [{}]}}"):
        assert not validator.is_valid(yaml.safe_load(wrong))


def test_capping_keeps_the_minimum_isr_within_the_replicas():
    spec = TopicSpec(6, 3, {"min.insync.replicas": "2"})
    assert spec.capped(1) == TopicSpec(6, 1, {"min.insync.replicas": "1"})
    assert replace(spec, replication_factor=None).capped(1) == TopicSpec(6, None, {"min.insync.replicas": "1"})
    assert spec.capped(3) == spec


_TRICKY = st.sampled_from(
    ["no", "010", "1:30", "null", "~", "<<", "*", "a*", "*a", "**", "1e3", "User:x", "\x85", " a ", "#"]
)
_NAMES = _TRICKY | st.text(st.characters(exclude_categories=["Cs"]), min_size=1, max_size=5)
_VALUES = _NAMES | st.sampled_from(["", "-1", "0", "1000", "0.50", "0.5", "true", "TRUE", str(2**63 - 1), "86400000"])
_CONFIGS = st.dictionaries(st.sampled_from(["retention.ms", "other"]), _VALUES)


@settings(max_examples=sized.examples(300), deadline=None)
@given(
    st.dictionaries(st.sampled_from(["no", "010", "null"]), st.builds(TopicSpec, configs=st.none() | _CONFIGS)),
    st.sets(
        st.builds(
            AclRule,
            st.builds("{}:{}".format, st.sampled_from(["User", "Group"]), _NAMES),
            st.sampled_from(["topic", "group"]),
            _NAMES,
            *(st.sampled_from(list(each)) for each in (OPERATIONS, PATTERNS, PERMISSIONS)),
            _NAMES,
        )
    ),
    st.dictionaries(
        st.builds(QuotaEntity, _NAMES, st.none() | _NAMES, st.none()), st.sampled_from([0.5, 1e-7, 1e18, 10.0])
    ),
    st.dictionaries(_NAMES, _CONFIGS),
)
def test_what_is_written_is_read_back(topics, rules, rates, groups):
    acls = {who: frozenset(each for each in rules if each.principal == who) for who, *_ in rules}
    quotas = {entity: {"request_percentage": rate} for entity, rate in rates.items()}
    declaration = Declaration(topics, acls=acls, quotas=quotas, groups=groups)
    assert parse_text(to_text(declaration), "c.yaml") == declaration


@pytest.mark.parametrize("name", ["User:alice", "User:", "User:*", "*", "", " ", "<<", "null", "a\nb", "x" * 2000])
def test_an_export_with_an_odd_name_is_read_back(name):
    principals = [f"User:{name}", f":{name}", "User:alice"]
    declaration = Declaration(
        users={each: UserSpec(Secret(env)) for each, env in password_variables([name, "alice", "user_alice"]).items()},
        acls={each: frozenset({AclRule(each, "topic", "t", "read", host=name)}) for each in principals},
        quotas={
            QuotaEntity(user=name): {"producer_byte_rate": -1.0},
            QuotaEntity(client_id=name): {"request_percentage": 1e300},
            QuotaEntity(name, name): {"request_percentage": 1e-300, "controller_mutation_rate": float("inf")},
        },
    )
    assert parse_text(to_text(declaration), "c.yaml") == declaration
    assert parse_text(to_text(declaration, as_json=True), "c.json") == declaration


def test_the_export_in_an_earlier_backup_is_read():
    found = parse_text(
        """\
users:
  User:alice:
    password: {env: USER_ALICE_PASSWORD}
    quotas: {producer_byte_rate: 5}
principals:
  User:User:alice:
    acls:
    - {topic: t, operations: [read]}
""",
        "backup",
    )
    assert (list(found.users), list(found.acls)) == (["User:alice"], ["User:User:alice"])


@pytest.mark.parametrize("keys", ["password: {env: ALICE}", "password: {env: USER_ALICE_PASSWORD}, produces: [t]"])
def test_a_principal_in_place_of_a_user_is_still_refused(keys):
    assert "write the user's name without its type: alice" in refusal(f"users: {{'User:alice': {{{keys}}}}}")

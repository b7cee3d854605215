"""`odradek schemas` and `produce --value-schema-file` against real registries."""

import json
import re
from unittest import mock

import pytest

from odradek.schemas.registry.admin import RefusedError, RegistryAdmin
from tests.registry.topics import fill
from tests.site.test_start import run as shell
from tests.support.commands import run
from tests.support.paths import ROOT
from tests.support.registry import avro

PROTO = 'syntax = "proto3";\nmessage Order {\n  int64 id = 1;\n}\n'
LARGE = '{"type": "object", "properties": {"n": {"maximum": 12345678901234567890123}, "a,{": {}}, "required": []}'


@pytest.fixture(autouse=True)
def place(registry, cluster, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("ODRADEK_SCHEMA_REGISTRY", registry.url)
    monkeypatch.setenv("ODRADEK_BOOTSTRAP_SERVERS", cluster.bootstrap)


def schemas(*arguments, schema=None):
    """`schema` is given on standard input."""
    text = schema if isinstance(schema, str) else json.dumps(schema)
    return run("schemas", *arguments, stdin=text.encode())


def test_the_page(make_registry, tmp_path):
    page = (ROOT / "docs" / "registry" / "command-line.md").read_text()
    old = make_registry().start()
    old.register(":.old:copied", avro("Copied"))
    shown = shell([], tmp_path, "".join(re.findall(r"```sh\n(.*?)```", page, re.DOTALL)), OLD_REGISTRY=old.url)
    assert "Registered invoices-value:1 with id " in shown
    assert "Copied 1 version, " in shown
    assert shown.endswith("Permanently deleted 1 version of invoices-value.\n")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize(
    ("name", "text", "kind"),
    [
        ("a.avsc", json.dumps(avro("A", "x") | {"doc": "é"}, indent=1, ensure_ascii=False), "AVRO"),
        ("avro.json", json.dumps(avro("B", "x")), "AVRO"),
        ("a.JSON", LARGE, "JSON"),
        ("a.proto", PROTO, "PROTOBUF"),
        ("plain", PROTO, "PROTOBUF"),
    ],
    ids=lambda value: value[:9],
)
def test_a_file_is_the_same_schema_however_it_was_saved(tmp_path, name, text, kind, encoding):
    (tmp_path / name).write_text(text, encoding, newline="\r\n")
    first = schemas("register", name, "-", "--type", kind, "-o", "json", schema=text).json
    assert schemas("register", name, name, "--json").json == first == {"subject": name, "version": 1, "id": first["id"]}
    assert schemas("show", str(first["id"]), "--json").json["type"] == kind
    assert schemas("diff", name, "--file", name, "--exit-code")[:2] == (0, "")


def test_show_keeps_the_json_and_escapes_control_characters(registry):
    registry.register("shown", LARGE, schemaType="JSON")
    assert json.loads(schemas("show", "shown").out) == json.loads(LARGE)
    registry.register("coloured", avro("A") | {"doc": "\x9b31m\u202e"})
    assert schemas("show", "coloured").out.isascii()
    assert schemas("diff", "shown", "coloured").out.isascii()
    assert json.loads(schemas("show", "coloured", "--json").json["schema"])["doc"] == "\x9b31m\u202e"


def test_check_has_an_exit_code_for_each_outcome(registry):
    required = avro("A", {"name": "x", "type": "int"})
    assert schemas("check", "checked", "-", schema=required).code == 0
    registry.register("checked", avro("A"))
    registry.register("checked", avro("A", "x"))
    assert schemas("check", "checked", "-", schema=required).code == 0
    assert schemas("check", "checked:1", "-", schema=required).code == 1
    assert schemas("compatibility", "checked", "--set", "backward_transitive").out == "BACKWARD_TRANSITIVE\n"
    refused = schemas("check", "checked", "-", "--json", schema=required)
    assert (refused.code, refused.json["compatible"], "x" in refused.json["reasons"][0]) == (1, False, True)
    assert schemas("check", "checked", "-", schema={"type": "record"}).code == 1
    assert "Invalid schema" in schemas("check", "checked", "-", schema=avro("A") | {"type": "Record"}).out
    assert schemas("check", "checked:7", "-", schema=required).code == 2
    assert schemas("check", "checked", "missing.avsc").code == 2
    assert registry.get("/subjects/checked/versions") == [1, 2]


def test_list_diff_and_delete(registry, monkeypatch):
    subject, context = ":.eu:a/b c", "--registry-context=eu"
    for fields in ((), ("x",), ("x", "y")):
        registry.register(subject, avro("A", *fields))
    registry.register(":.eu:other", avro("A"))
    monkeypatch.setattr("odradek.schemas.registry.admin._PAGE", 1)
    assert schemas("list", context).out == f"{subject}\n:.eu:other\n"
    assert schemas("delete", f"{subject}:2").code == 0
    listed = schemas("list", "a/b c", context, "--deleted", "--json").json
    assert [(each["version"], each["id"], each["deleted"]) for each in listed] == [
        (1, 1, False),
        (2, 2, True),
        (3, 3, False),
    ]
    changed = schemas("diff", subject, "--exit-code")
    assert (changed.code, changed.out.splitlines()[0]) == (1, f"--- {subject}:1 (id 1)")
    assert '+      "name": "y",' in changed.out.splitlines()
    assert schemas("delete", f"{subject}:latest", "--permanent", "--json").json["versions"] == [3]
    assert schemas("show", "3", context).code == 1
    assert schemas("delete", subject, "--permanent", "--json").json["versions"] == [1, 2]
    assert (schemas("delete", subject, "--permanent").code, schemas("delete", "").code) == (1, 2)


def test_produce_registers_files_and_sends_nothing_for_a_refused_one(registry, tmp_path):
    (tmp_path / "key.avsc").write_text('"string"')
    (tmp_path / "order.proto").write_text(PROTO)
    files = ["--key-schema-file=key.avsc", "--value-schema-file=order.proto", "--key-separator=|"]
    assert run("produce", "sent", *files, "--header=wrong").code == 2
    assert run("produce", "sent", *files, "--value-schema=s:1").code == 2
    assert "sent-key" not in registry.get("/subjects")
    assert run("produce", "sent", *files, stdin=b'"k"|{"id": 7}\n').code == 0
    (tmp_path / "order.proto").write_text(PROTO.replace("int64", "string"))
    refused = run("produce", "sent", *files, stdin=b'"k"|{"id": "x"}\n')
    assert (refused.code, "incompatible" in refused.err) == (1, True)
    shown = run("consume", "sent", "--from-beginning", "-e", "--decode=both", "--print-key")
    assert shown.out == '"k"\t{"id": "7"}\n'


def contents(registry):
    scopes = ["", *(f"/{each}" for each in (":.eu:", *registry.get("/subjects?deleted=true")))]
    settings = [registry.call("GET", f"/{kind}{scope}") for scope in scopes for kind in ("config", "mode")]
    return registry.get("/schemas?deleted=true"), registry.get("/schemas"), settings


def test_a_copy_leaves_out_the_configs_that_are_not_supported(cluster, topic, make_registry, registry):
    key = {"keytype": "SCHEMA", "subject": ":.valid:s", "version": 1}
    config = {"keytype": "CONFIG", "subject": ":.valid:s"}, {"compatibilityLevel": "FULL", "validateRules": True}
    fill(cluster, topic, [(key, {"id": 1, "schema": '"int"'}), config])
    done = schemas("copy", "--from", make_registry().start().url)
    assert done.code == 0, done.err
    assert done.out.endswith("The target already had 0 versions of the source.\n")
    assert registry.get("/config/:.valid:s") == {"compatibilityLevel": "FULL"}


def test_a_copy_that_is_interrupted_after_every_write_ends_with_equal_registries(make_registry, topic):
    source, target = make_registry().start(), make_registry(topic=f"{topic}-copy").start()
    source.register("gap", avro("Gap"))
    source.ok("DELETE", "/subjects/gap")
    source.ok("DELETE", "/subjects/gap?permanent=true")
    uses = avro("A", {"name": "z", "type": "Z"})
    for context in ("", ":.eu:"):
        source.register(f"{context}z", avro("Z"), metadata={"properties": {"owner": "shop"}})
        source.register(f"{context}a", uses, references=[{"name": "Z", "subject": "z", "version": 1}])
    source.register("gone", avro("G"))
    source.register(
        "gone-too", avro("U", {"name": "g", "type": "G"}), references=[{"name": "G", "subject": "gone", "version": 1}]
    )
    for subject in ("gone-too", "gone"):
        source.ok("DELETE", f"/subjects/{subject}")
    source.register("again", PROTO, schemaType="PROTOBUF")
    source.ok("DELETE", "/subjects/again/versions/1")
    source.register("again", PROTO, schemaType="PROTOBUF")
    for scope, level in (("", "FULL"), ("/:.eu:", "NONE"), ("/a", "FORWARD"), ("/gone", "NONE")):
        source.ok("PUT", f"/config{scope}", {"compatibility": level})
    copy = ["copy", "--from", source.url, "--schema-registry", target.url, "--json"]
    assert schemas(*copy, "--dry-run").json["versions"] == 8
    assert target.get("/subjects") == []

    send, done = RegistryAdmin._send, set()

    def interrupted(self, method, base, path, body=None):
        response = send(self, method, base, path, body)
        if method != "GET" and (method, path, body) not in done:
            assert base == target.url
            done.add((method, path, body))
            raise KeyboardInterrupt
        return response

    with mock.patch.object(RegistryAdmin, "_send", interrupted):
        assert any(schemas(*copy).code == 0 for _ in range(40))
    assert len(done) > 20
    assert contents(target) == contents(source)
    assert schemas(*copy).json == {"versions": 0, "soft_deletions": 0, "configs": 0, "present": 8, "dry_run": False}

    # Both registries give their next id to different schemas, under the same subject and version.
    assert source.register("new", avro("One")) == target.register("new", avro("Another"))
    source.register("newer", avro("Newer"))
    before, refused = contents(target), schemas(*copy)
    assert (refused.code, "nothing was copied" in refused.err, "version 1 of new" in refused.err) == (1, True, True)
    assert contents(target) == before


def test_a_registry_without_contexts_paging_or_the_newer_check_route(registry):
    registry.register("older", avro("A"))
    call = RegistryAdmin._call

    def older(self, method, path, kind, body=None, **query):
        if path == "contexts" or (path.startswith("compatibility") and path.endswith("versions")):
            raise RefusedError(404, 404, "HTTP 404 Not Found")
        return call(
            self, method, path, kind, body, **{name: query[name] for name in query.keys() - {"offset", "limit"}}
        )

    with mock.patch.object(RegistryAdmin, "_call", older):
        assert "older" in schemas("list").out.split()
        assert schemas("check", "older", "-", schema=avro("B")).code == 1


@pytest.mark.parametrize("is_sent", [True, False])
def test_a_deletion_without_a_response(registry, monkeypatch, is_sent):
    admin, send = RegistryAdmin(registry.url), RegistryAdmin._send

    def fail_once(*arguments):
        monkeypatch.setattr(RegistryAdmin, "_send", send)
        if not is_sent:
            raise ConnectionRefusedError
        registry.register("unanswered", avro("Unanswered"))
        assert send(*arguments).status == 200
        raise ConnectionResetError

    monkeypatch.setattr(RegistryAdmin, "_send", fail_once)
    with pytest.raises(RefusedError) as raised:
        admin.delete("unanswered", None)
    assert ("outcome is unknown" in str(raised.value)) == is_sent

"""What a team brings from another registry, in this process: stored schemas, requests and a copy."""

import asyncio
import contextlib
import json

import pytest
from prometheus_client.parser import text_string_to_metric_families

from odradek.cli.schemas.files import read_schema
from odradek.client.errors import CommandError
from odradek.registry.formats.protobuf_schema import ProtobufSchema
from odradek.registry.formats.values import Parsed
from odradek.registry.rest import api as routes
from odradek.schemas.errors import RegistryError
from odradek.schemas.protobuf.schema import compile_schema, messages_by_path
from odradek.schemas.registry.admin import RegistryAdmin
from odradek.schemas.registry.client import Schema
from odradek.schemas.registry.copying import Report, carry_out, plan_copy
from tests.registry.test_api import InProcess, referring
from tests.registry.topics import encoded
from tests.support.registry import avro

DASHED = avro("shop-db.Order", "id")
WRONG_DEFAULT = {"name": "grams", "type": "int", "default": None}
UNPARSABLE = {"AVRO": '{"type": "record"}', "JSON": '{"type": "int"}', "PROTOBUF": "message M { Missing a = 1; }"}
VALID = {"AVRO": '"int"', "JSON": "{}", "PROTOBUF": 'syntax = "proto3"; message M {}'}


@pytest.fixture
def make():
    with asyncio.Runner() as runner, contextlib.ExitStack() as stack:
        yield lambda: stack.enter_context(contextlib.closing(InProcess(runner)))


@pytest.fixture
def api(make):
    return make()


def store(api, subject, schema_id, schema, version=1, **fields):
    """As another registry would have written it."""
    value = {"id": schema_id, "schema": schema if isinstance(schema, str) else json.dumps(schema), **fields}
    api.store.state.apply(0, *encoded([({"keytype": "SCHEMA", "subject": subject, "version": version}, value)])[0])


def metrics(api):
    families = text_string_to_metric_families(api.get("/metrics"))
    return {(each.name, *each.labels.values()): each.value for family in families for each in family.samples}


@pytest.mark.parametrize("kind", UNPARSABLE)
def test_an_unparsable_version_is_served_found_and_left_out_of_comparisons(api, kind):
    store(api, "s", 7, UNPARSABLE[kind], schemaType=kind)
    api.ok("PUT", "/config", {"compatibility": "FULL_TRANSITIVE", "normalize": True})
    old, new = ({"schema": each[kind], "schemaType": kind} for each in (UNPARSABLE, VALID))
    assert api.get("/schemas/ids/7")["schema"] == old["schema"]
    assert api.ok("POST", "/subjects/s", old)["id"] == api.register("s", **old) == 7
    checked = api.ok("POST", "/compatibility/subjects/s/versions?verbose=true", new)
    assert checked == {"is_compatible": True, "messages": ["Version 1 cannot be parsed, so it was not compared"]}
    assert api.register("s", **new) == 8
    assert metrics(api)["odradek_registry_uncompared_versions_total",] == 1
    assert api.try_register("other", **old).code == 42201


@pytest.mark.parametrize("old", [DASHED, avro("Order", WRONG_DEFAULT)], ids=["name", "default"])
def test_a_fault_is_refused_unless_the_subject_has_it_or_the_config_allows_it(api, old):
    refused = api.try_register("new", old)
    assert (refused.code, "validateNewSchemas" in refused.body["message"]) == (42201, True)
    api.ok("PUT", "/config/new", {"validateNewSchemas": False})
    api.register("new", old)
    store(api, "s", 7, old)
    fields = old["fields"]
    assert api.try_register("s", old | {"fields": [*fields, {"name": "n", "type": "int"}]}).code == 40901
    assert api.try_register("s", old | {"fields": [*fields, WRONG_DEFAULT | {"name": "n"}]}).code == 42201
    assert api.try_register("new", old | {"fields": [*fields, WRONG_DEFAULT | {"name": "n"}]}).code == 40901
    assert api.register("s", old | {"fields": [*fields, *avro("", "n")["fields"]]}) == 8


@pytest.mark.parametrize("printed", ["message {", "message Other {}"])
def test_text_that_does_not_survive_printing_is_stored_as_it_was_sent(api, monkeypatch, printed):
    text, real = 'syntax = "proto3"; message Misprinted {}', ProtobufSchema.printed
    monkeypatch.setattr(
        ProtobufSchema, "printed", lambda self: Parsed(printed, printed) if "Misp" in str(self.file) else real(self)
    )
    assert api.get(f"/schemas/ids/{api.register('s', text, schemaType='PROTOBUF')}")["schema"] == text


def test_an_avro_schema_with_its_references_written_out_is_the_same_schema(api):
    api.register(":.eu:part", avro("Part"))
    schema_id = api.register(":.eu:van", **referring("Van", "Part", "part"))
    inlined = avro("Van", {"name": "part", "type": avro("Part")})
    assert api.register(":.eu:van", inlined) == schema_id
    assert api.ok("POST", "/subjects/:.eu:van", {"schema": json.dumps(inlined)})["version"] == 1
    found = api.get("/subjects/:.eu:van/versions/1?format=resolved&referenceFormat=qualified")
    assert (json.loads(found["schema"]), found["references"][0]["subject"]) == (inlined, ":.eu:part")
    again = api.try_register(":.eu:van", query="?format=resolved", **referring("Van", "Part", "part"))
    assert json.loads(again.body["schema"]) == inlined
    assert api.register(":.eu:van", avro("Van", {"name": "part", "type": avro("Part", "x")})) != schema_id


def test_a_version_with_the_types_written_out_keeps_its_lookups(api):
    van, inlined = referring("Van", "Part", "part"), avro("Van", {"name": "part", "type": avro("Part")})
    store(api, "part", 1, avro("Part"))
    store(api, "van", 2, json.loads(van["schema"]) | {"a": 1, "b": 2}, references=van["references"])
    store(api, "van", 3, inlined | {"a": 1, "b": 2}, version=2)
    assert api.ok("POST", "/subjects/van", {"schema": json.dumps(inlined | {"b": 2, "a": 1})})["id"] == 3


def test_a_registration_of_metadata_does_not_write_out_a_denied_reference(api):
    api.register("part", avro("Part"))
    api.register("van", **referring("Van", "Part", "part"))
    api.user.denied, body = {"part"}, {"metadata": {"properties": {"a": "b"}}}
    assert api.call("POST", "/subjects/van/versions?format=resolved", body).code == 40301
    assert api.get("/subjects/van/versions") == [1]
    assert api.ok("POST", "/subjects/van/versions", body)["version"] == 2


@pytest.mark.parametrize("is_import", [False, True])
@pytest.mark.parametrize("order", ["EAB", "AEB", "ABE"])
def test_records_count_a_spelled_map_entry_where_the_text_has_it(api, order, is_import):
    bodies = {"E": "option map_entry = true; string key = 1; int32 value = 2;"}
    nested = " ".join(f"message {each} {{ {bodies.get(each, '')} }}" for each in order)
    text = f'syntax = "proto3"; package p; message M {{ repeated E e = 1; {nested} }}'
    api.ok("PUT", "/mode", {"mode": "IMPORT" if is_import else "READWRITE"})
    api.register("s", text, schemaType="PROTOBUF", **({"id": 1} if is_import else {}))
    stored = Schema(1, "PROTOBUF", api.get("/schemas/ids/1")["schema"])
    names = messages_by_path(stored, compile_schema(stored))
    assert [names[0, order.index(each)] for each in "AB"] == ["p.M.A", "p.M.B"]


@pytest.mark.parametrize("option", ["", "option (undefined) = 1;"])
def test_a_lookup_finds_protobuf_text_that_another_registry_has_rearranged(api, option):
    def text(fields, messages):
        return f'syntax = "proto3"; {option} message M {{ {" ".join(fields)} {" ".join(messages)} }}'

    def found(schema):
        return api.call("POST", "/subjects/s", {"schema": schema, "schemaType": "PROTOBUF"}).status == 200

    fields, messages = ["map<string, int32> a = 1;", "int32 b = 2;"], ["message X {}", "message Y {}"]
    store(api, "s", 1, text(fields[::-1], messages).replace(";", "; // A comment.\n"), schemaType="PROTOBUF")
    assert found(text(fields, messages))
    assert not found(text(fields, messages[::-1]))
    assert not found(text(fields[:1], messages))


@pytest.mark.parametrize("version", [-1, 3])
def test_a_request_can_make_an_earlier_schema_the_latest(api, version):
    first, _ = api.register("s", avro("R")), api.register("s", avro("R", "x"))
    for _ in range(2):
        found = api.try_register("s", avro("R"), version=version).body
        assert (found["version"], found["id"], found["metadata"]) == (3, 3, {"properties": {"confluent:version": "3"}})
    assert api.register("s", avro("R")) == first
    assert api.register("s", avro("R", "y")) == api.register("s", avro("R", "y")) == 4
    assert api.ok("POST", "/subjects/s", {"schema": json.dumps(avro("R", "y"))})["metadata"] == {
        "properties": {"confluent:version": "4"}
    }
    assert [api.try_register("s", avro("R"), version=each).code for each in (2, 9, -2)] == [42201, 42201, 42202]


@pytest.mark.parametrize(
    ("query", "fields"),
    [
        *((each, {}) for each in ("findTags=*", "force=true", "format=ignore_extensions", "normalize=yes")),
        *((each, {}) for each in ("referenceFormat=x", "resourceType=topic", "associationType=key", "lifecycle=WEAK")),
        *(("", {each: [{}]}) for each in ("schemaTagsToAdd", "schemaTagsToRemove")),
        ("", {"propagateSchemaTags": True}),
    ],
    ids=str,
)
def test_what_cannot_be_honoured_is_refused_by_name(api, query, fields):
    reply = api.try_register("s", '"int"', f"?{query}", **fields)
    assert (reply.status in (400, 422), api.store.records) == (True, [])
    assert next(iter(fields), query.partition("=")[0]) in reply.body["message"]


def test_the_list_of_schemas_is_filtered_and_bounded(api, monkeypatch):
    def listed(query):
        return [(each["subject"], *each.get("aliases", ())) for each in api.get(f"/schemas?{query}")]

    api.register("a", '"int"', ruleSet={"domainRules": [{"name": "r", "type": "CEL"}]})
    api.register("b", '"int"')
    api.ok("PUT", "/config/other", {"alias": "b"})
    assert listed("ruleType=CEL") == [("a",)]
    assert (listed("subjectPrefix=o"), listed("subjectPrefix=o&aliases=true")) == ([], [("b", "other")])
    api.user.denied = {"b"}
    assert listed("aliases=true") == [("a",)]
    api.user.denied = set()
    monkeypatch.setattr(routes, "MAX_LISTED_SCHEMAS", 1)
    assert (listed(""), listed("limit=5"), listed("offset=1")) == ([("a",)], [("a",)], [("b",)])
    monkeypatch.setattr(routes, "MAX_LISTED_CHARACTERS", 4)
    assert api.call("GET", "/schemas").code == 400


def test_contexts_by_prefix_and_the_modes_within_one(api):
    for subject in (":.eu:s", ":.us:s"):
        api.register(subject, '"int"')
        api.ok("PUT", f"/mode/{subject}", {"mode": "READONLY"})
    assert api.get("/contexts?contextPrefix=.e") == [".eu"]
    api.ok("DELETE", "/mode/:.eu:?recursive=true")
    assert api.store.state.modes == {":.us:s": "READONLY"}


def test_errors_that_clients_match(api):
    api.register("s", '"int"')
    check, invalid = "/compatibility/subjects/s/versions/1", {"schema": "?"}
    assert api.call("POST", "/compatibility/subjects/none/versions/1", {"schema": '"int"'}).code == 40402
    assert api.call("POST", check, invalid).code == 42201
    for body in (invalid, referring("R", "Part", "missing")):
        assert api.ok("POST", f"{check}?verbose=true", body)["is_compatible"] is False
    for reply, words in (
        (api.try_register("s", '"string"'), "Schema being registered is incompatible with an earlier schema"),
        (api.call("GET", "/subjects/s/versions/x"), "The specified version 'x' is not a valid version id"),
        (api.call("PUT", "/config", {"compatibility": "x"}), "Invalid compatibility level"),
    ):
        assert reply.body["message"].startswith(words)


def test_only_its_own_host_names_are_served(api):
    hosts = ("localhost:1", "[::1]:1", "REGISTRY.example", "other.example", "localhost.example")
    for path in ("/subjects", "/metrics"):
        assert [api.call("GET", path, headers={"Host": each}).status for each in hosts] == [200, 200, 200, 421, 421]


def test_a_health_check_without_a_host_name_is_served(api):
    assert api.call("GET", "/health", headers={"Host": ""}).status == 200


def test_metrics(api):
    api.register("s", '"int"')
    api.call("GET", "/schemas/ids/9")
    found = metrics(api)
    assert found["odradek_registry_requests_total", "GET", "404"] == found["odradek_registry_versions",] == 1
    assert found["odradek_registry_request_seconds_total", "POST"] > 0


def admin(api, refuses=lambda method, path: False):
    def send(method, base, target, data):
        status, body = api.call(method, f"/{target}", data and json.loads(data))
        return status, json.dumps(body).encode()

    found = RegistryAdmin("http://127.0.0.1:1")
    found._send = lambda *call: (422, b'{"error_code": 42201}') if refuses(call[0], call[2]) else send(*call)
    return found


def copy(source, target):
    report = Report()
    return len(carry_out(plan_copy(source, target, report), target, report, lambda _: None).imports), report


def test_a_copy_takes_everything_goes_on_after_a_refusal_and_can_be_repeated(make):
    source, target = make(), make()
    store(source, "dashed", 1, DASHED)
    store(source, "dangling", 2, **referring("R", "Part", "erased"))
    for number, (kind, text) in enumerate(UNPARSABLE.items(), 3):
        store(source, kind, number, text, schemaType=kind)
    target.ok("PUT", "/mode/JSON", {"mode": "READWRITE"})

    unreadable = admin(source, lambda _, path: path.startswith("subjects/AVRO/versions/1"))
    count, report = copy(unreadable, admin(target, lambda method, path: method == "POST" and "JSON" in path))
    assert (count, [each.partition(":")[0] for each in report.failed]) == (
        3,
        ["cannot read version 1 of AVRO", "cannot import version 1 of JSON (id 4)"],
    )
    assert target.store.state.modes == {"JSON": "READWRITE"}
    assert [copy(admin(source), admin(target)) for _ in range(2)] == [(2, Report()), (0, Report())]
    assert [each["id"] for each in target.get("/schemas")] == [each["id"] for each in source.get("/schemas")]

    store(source, "AVRO", 3, UNPARSABLE["AVRO"] + " ")
    store(source, "later", 9, '"int"')
    count, report = copy(admin(source), admin(target))
    assert (count, report.failed, len(report.uncompared)) == (1, [], 1)


def test_a_copy_of_versions_that_differ_only_in_layout_can_be_repeated(make):
    source, target = make(), make()
    store(source, "s", 1, '{"a": 1, "b": 2}', schemaType="JSON")
    store(source, "s", 2, '{"a":1,  "b":2}', version=2, schemaType="JSON")
    assert [copy(admin(source), admin(target)) for _ in range(2)] == [(2, Report()), (0, Report())]
    store(source, "s", 1, "{}", schemaType="JSON")
    store(target, "s", 3, "{}", version=3, schemaType="JSON")
    with pytest.raises(RegistryError, match="the id 1 belongs to another schema"):
        copy(admin(source), admin(target))


def test_a_saved_response_stands_for_its_schema(api, tmp_path):
    api.register("part", avro("Part"))
    api.register("van", **referring("Van", "Part", "part"))
    file, saved = tmp_path / "saved.json", api.get("/subjects/van/versions/1")
    file.write_text(json.dumps(saved))
    assert read_schema(str(file), None) == {"schema": saved["schema"], "references": saved["references"]}
    with pytest.raises(CommandError, match="of type AVRO"):
        read_schema(str(file), "JSON")
    file.write_text(json.dumps(api.call("GET", "/schemas/ids/9").body))
    with pytest.raises(CommandError, match="no keyword"):
        read_schema(str(file), None)

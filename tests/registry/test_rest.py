"""The REST contract, on one instance."""

import contextlib
import hashlib
import itertools
import json
import socket
import uuid
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote, urlsplit

import pytest

from odradek.registry.rest.web import MAX_PENDING
from tests.support.registry import avro

REQUIRED = {"name": "required", "type": "int"}
_contexts = itertools.count()


@pytest.fixture
def c():
    """The prefix of a new context, whose ids begin at 1."""
    return f":.c{next(_contexts)}:"


def body(schema, **fields):
    return {"schema": json.dumps(schema), **fields}


def referring(name, target, subject, version=1):
    """Arguments of `register` after the subject."""
    references = [{"name": target, "subject": subject, "version": version}]
    return {"schema": avro(name, {"name": "part", "type": target}), "references": references}


def test_a_schema_is_found_by_every_route(registry):
    first, second = registry.register("a/b-value", avro("Routes")), registry.register("a/b-value", avro("Routes", "x"))
    text, path = '{"type":"record","name":"Routes","fields":[]}', "/subjects/a%2Fb-value"
    guid = str(uuid.UUID(bytes=hashlib.md5(text.encode()).digest()))
    whole = {"subject": "a/b-value", "version": 1, "id": first, "guid": guid, "schema": text}
    assert second == first + 1
    assert registry.get(f"{path}/versions") == [1, 2]
    assert registry.get(f"{path}/versions/1") == registry.ok("POST", path, body(avro("Routes"))) == whole
    assert registry.get(f"{path}/versions/latest") == registry.get(f"{path}/versions/-1")
    assert registry.get(f"{path}/versions/latest")["id"] == second
    assert registry.get(f"{path}/versions/1/schema") == registry.get(f"/schemas/ids/{first}/schema") == avro("Routes")
    assert registry.get(f"/schemas/ids/{first}") == {"schema": text, "guid": guid}
    assert registry.get(f"/schemas/guids/{guid}") == {"schema": text, "guid": guid}
    assert registry.get(f"/schemas/guids/{guid}/ids") == [{"context": ".", "id": first}]
    assert registry.get(f"/schemas/ids/{first}?fetchMaxId=true")["maxId"] == second
    assert registry.get(f"/schemas/ids/{first}/subjects") == ["a/b-value"]
    assert registry.get(f"/schemas/ids/{first}/versions") == [{"subject": "a/b-value", "version": 1}]
    assert registry.get("/schemas?subjectPrefix=a/b&limit=1") == [whole]
    assert [each["id"] for each in registry.get("/schemas?subjectPrefix=a/b&latestOnly=true")] == [second]
    assert registry.get("/schemas/types") == ["AVRO", "JSON", "PROTOBUF"]
    assert registry.get("/") == {}


def test_an_equal_schema_keeps_its_id_and_version(registry, c):
    assert registry.register(f"{c}a", {"type": "string"}) == 1
    assert registry.register(f"{c}a", ' "string" ') == registry.register(f"{c}b", '"string"') == 1
    assert registry.get(f"/subjects/{c}a/versions") == [1]
    assert registry.get(f"/subjects/{c}a/versions/1")["schema"] == '"string"'


def test_normalizing_ignores_the_order_of_properties(registry, c):
    one, other = {"type": "int", "a": 1, "b": 2}, {"type": "int", "b": 2, "a": 1}
    assert registry.register(f"{c}s", other) == 1
    assert registry.ok("POST", f"/subjects/{c}s", body(one))["id"] == 1
    assert registry.register(f"{c}s", one, "?normalize=true") == 1
    assert registry.register(f"{c}s", one) == 2
    registry.ok("PUT", f"/config/{c}n", {"normalize": True})
    assert registry.register(f"{c}n", other) == registry.register(f"{c}n", one) == 2


# Version 1 lacks the field, and version 2 has it with a default.
@pytest.mark.parametrize(
    ("level", "accepts_required", "accepts_dropped"),
    [
        ("NONE", True, True),
        ("BACKWARD", True, True),
        ("BACKWARD_TRANSITIVE", False, True),
        ("FORWARD", True, True),
        ("FORWARD_TRANSITIVE", True, False),
        ("FULL", True, True),
        ("FULL_TRANSITIVE", False, False),
    ],
)
def test_only_transitive_levels_look_past_the_latest_version(registry, c, level, accepts_required, accepts_dropped):
    histories = {
        "required": ([avro("R"), avro("R", "required"), avro("R", REQUIRED)], accepts_required),
        "dropped": ([avro("R", REQUIRED), avro("R", "required"), avro("R")], accepts_dropped),
    }
    assert registry.ok("PUT", f"/config/{c}", {"compatibility": level.lower()}) == {"compatibility": level}
    for name, ((*earlier, new), accepts) in histories.items():
        for each in earlier:
            registry.register(c + name, each)
        verdict = registry.ok("POST", f"/compatibility/subjects/{c}{name}/versions", body(new))
        assert verdict == {"is_compatible": accepts}
        assert registry.try_register(c + name, new).code == (200 if accepts else 40901)


@pytest.mark.parametrize(
    ("level", "adds", "drops"), [("BACKWARD", False, True), ("FORWARD", True, False), ("FULL", False, False)]
)
def test_a_level_has_its_direction(registry, c, level, adds, drops):
    registry.ok("PUT", f"/config/{c}", {"compatibility": level})
    for name, old, new, accepts in (
        ("adds", avro("R"), avro("R", REQUIRED), adds),
        ("drops", avro("R", REQUIRED), avro("R"), drops),
    ):
        registry.register(c + name, old)
        verdict = registry.ok("POST", f"/compatibility/subjects/{c}{name}/versions/1?verbose=true", body(new))
        assert verdict["is_compatible"] is accepts
        assert any("required" in each for each in verdict["messages"]) is not accepts


def test_a_deleted_version_is_not_compared_but_keeps_its_number(registry, c):
    registry.register(f"{c}s", avro("R", REQUIRED))
    registry.register(f"{c}s", avro("R"))
    assert registry.try_register(f"{c}s", avro("R", REQUIRED, "x")).code == 40901
    assert registry.ok("DELETE", f"/subjects/{c}s/versions/latest") == 2
    registry.register(f"{c}s", avro("R", REQUIRED, "x"))
    assert registry.get(f"/subjects/{c}s/versions") == [1, 3]
    assert registry.get(f"/subjects/{c}s/versions?deleted=true") == [1, 2, 3]
    assert registry.get(f"/subjects/{c}s/versions?deletedOnly=true") == [2]


def test_a_version_is_deleted_in_two_steps(registry, c):
    registry.register(f"{c}s", avro("R"))
    registry.register(f"{c}s", avro("R", "x"))
    path = f"/subjects/{c}s/versions/2"
    assert registry.call("DELETE", f"{path}?permanent=true").code == 40407
    assert registry.ok("DELETE", path) == 2
    assert registry.call("DELETE", path).code == 40406
    assert registry.call("GET", path).code == 40402
    assert registry.get(f"{path}?deleted=true")["deleted"] is True
    assert registry.call("POST", f"/subjects/{c}s", body(avro("R", "x"))).code == 40403
    assert registry.ok("POST", f"/subjects/{c}s?deleted=true", body(avro("R", "x")))["version"] == 2
    assert registry.get(f"/schemas/ids/2/versions?subject={c}") == []
    assert registry.ok("DELETE", f"{path}?permanent=true") == 2
    assert registry.call("GET", f"/schemas/ids/2?subject={c}").code == 40403
    assert registry.register(f"{c}s", avro("R", "y")) == 3


def test_a_subject_is_deleted_in_two_steps_and_loses_its_config(registry, c):
    path = f"/subjects/{c}s"
    registry.register(f"{c}s", avro("R"))
    registry.ok("PUT", f"/config/{c}s", {"compatibility": "FULL"})
    assert registry.call("DELETE", f"{path}?permanent=true").code == 40405
    assert registry.ok("DELETE", path) == [1]
    assert registry.call("DELETE", path).code == 40404
    assert registry.call("GET", f"/config/{c}s").code == 40408
    assert registry.get(f"/subjects?subjectPrefix={c}") == []
    assert registry.get(f"/subjects?subjectPrefix={c}&deleted=true") == [f"{c}s"]
    assert registry.ok("POST", f"{path}/versions", body(avro("R")))["version"] == 2
    assert registry.get(f"/subjects?subjectPrefix={c}&deletedOnly=true") == []
    assert registry.ok("DELETE", path) == [2]
    assert registry.ok("DELETE", f"{path}?permanent=true") == [1, 2]
    assert registry.call("DELETE", path).code == 40401


def test_references_are_resolved_and_protected(registry, c):
    assert registry.try_register(f"{c}whole", **referring("Whole", "Part", "part")).code == 42201
    registry.register(f"{c}part", avro("Part"))
    assert registry.register(f"{c}whole", **referring("Whole", "Part", "part", -1)) == 2
    assert registry.register(f"{c}top", **referring("Top", "Whole", "whole")) == 3
    assert registry.get(f"/subjects/{c}whole/versions/1")["references"] == referring("", "Part", "part")["references"]
    assert registry.get(f"/subjects/{c}part/versions/1/referencedby") == [2]
    assert registry.call("DELETE", f"/subjects/{c}part").code == 42206
    assert registry.call("DELETE", f"/subjects/{c}part/versions/1").code == 42206
    for name in ("top", "whole", "part"):
        registry.ok("DELETE", f"/subjects/{c}{name}")
    assert registry.call("DELETE", f"/subjects/{c}part?permanent=true").code == 42206
    assert registry.try_register(f"{c}other", **referring("Other", "Part", "part")).code == 42201


def test_metadata_and_rules_are_stored_inherited_and_part_of_the_identity(registry, c):
    metadata, rules = {"properties": {"owner": "a"}}, {"domainRules": [{"name": "r", "kind": "CONDITION"}]}
    assert registry.register(f"{c}plain", avro("R")) == 1
    assert registry.register(f"{c}s", avro("R"), metadata=metadata, ruleSet=rules) == 2
    assert registry.register(f"{c}s", avro("R")) == 2
    registry.ok("PUT", f"/config/{c}s", {"overrideMetadata": {"properties": {"team": "b"}}})
    assert registry.register(f"{c}s", avro("R", "x")) == 3
    latest = registry.get(f"/subjects/{c}s/versions/2")
    assert (latest["metadata"], latest["ruleSet"]) == ({"properties": {"owner": "a", "team": "b"}}, rules)
    assert registry.register(f"{c}s", "", metadata={"properties": {"owner": "z"}}) == 4
    assert registry.get(f"/subjects/{c}s/metadata?key=owner&value=a")["version"] == 2
    assert registry.call("GET", f"/subjects/{c}s/metadata?key=owner&value=q").code == 40403


def test_a_compatibility_group_is_compared_only_with_itself(registry, c):
    registry.ok("PUT", f"/config/{c}s", {"compatibilityGroup": "major"})
    registry.register(f"{c}s", '"int"', metadata={"properties": {"major": "1"}})
    assert registry.try_register(f"{c}s", '"string"').code == 40901
    assert registry.register(f"{c}s", '"string"', metadata={"properties": {"major": "2"}}) == 2


def test_configs_fall_back_to_the_context_and_the_registry(registry, c):
    assert registry.get("/config") == {"compatibilityLevel": "BACKWARD"}
    assert registry.call("GET", f"/config/{c}s").code == 40408
    assert registry.call("DELETE", f"/config/{c}s").code == 40401
    for scope, level in (("", "FULL"), (f"/{c}", "NONE"), (f"/{c}s", "FORWARD")):
        registry.ok("PUT", f"/config{scope}", {"compatibility": level})
        assert registry.get(f"/config/{c}s?defaultToGlobal=true") == {"compatibilityLevel": level}
    registry.ok("PUT", f"/config/{c}s", {"normalize": True})
    assert registry.ok("DELETE", f"/config/{c}s") == {"compatibilityLevel": "FORWARD", "normalize": True}
    assert registry.ok("DELETE", "/config") == {"compatibilityLevel": "FULL"}
    assert registry.get("/config") == {"compatibilityLevel": "BACKWARD"}


def test_an_alias_stands_for_its_subject(registry, c):
    registry.ok("PUT", f"/config/{c}alias", {"alias": "real"})
    registry.register(f"{c}alias", avro("R"))
    assert registry.get(f"/subjects/{c}alias/versions/1")["subject"] == f"{c}real"


def test_read_only_modes_refuse_changes_but_return_known_ids(registry, c):
    registry.register(f"{c}s", avro("R"))
    assert registry.call("GET", f"/mode/{c}s").code == 40409
    registry.ok("PUT", f"/mode/{c}", {"mode": "READONLY"})
    assert registry.get(f"/mode/{c}s?defaultToGlobal=true") == {"mode": "READONLY"}
    assert registry.register(f"{c}s", avro("R")) == 1
    assert registry.try_register(f"{c}s", avro("R", "x")).code == 42205
    assert registry.call("DELETE", f"/subjects/{c}s").code == 42205
    assert registry.call("PUT", f"/config/{c}s", {"compatibility": "NONE"}).code == 42205
    registry.ok("PUT", f"/mode/{c}s", {"mode": "READWRITE"})
    assert registry.register(f"{c}s", avro("R", "x")) == 2
    registry.ok("PUT", "/mode", {"mode": "READONLY_OVERRIDE"})
    assert registry.try_register(f"{c}s", avro("R", "y")).code == 42205
    assert registry.ok("DELETE", "/mode") == {"mode": "READONLY_OVERRIDE"}
    assert registry.get("/mode") == {"mode": "READWRITE"}


def test_import_takes_ids_and_versions_but_never_overwrites(registry, c):
    s = f"{c}s"
    assert registry.try_register(s, '"int"', id=7).code == 42205
    registry.ok("PUT", f"/mode/{c}", {"mode": "IMPORT"})
    assert registry.try_register(s, '"int"').code == 42205
    for _ in range(2):
        assert registry.register(s, '"int"', id=7, version=3) == 7
        assert registry.register(s, '"string"', id=5, version=1) == 5
    assert registry.try_register(f"{c}other", '"long"', id=7).code == 42205
    assert registry.try_register(s, '"long"', id=8, version=3).code == 42205
    assert registry.try_register(s, '"long"', id=2**31).code == 42205
    registry.ok("PUT", f"/mode/{c}", {"mode": "READWRITE"})
    assert registry.try_register(s, '"int"', id=9).code == 42207
    assert registry.register(s, '"long"') == 8
    assert registry.get(f"/subjects/{s}/versions") == [1, 3, 4]
    assert registry.call("PUT", f"/mode/{c}", {"mode": "IMPORT"}).code == 42205
    assert registry.ok("PUT", f"/mode/{c}?force=true", {"mode": "IMPORT"}) == {"mode": "IMPORT"}


def test_a_context_has_its_own_ids(registry):
    assert registry.register(":.eu:far-value", avro("Eu")) == registry.register(":.us:far-value", avro("Us")) == 1
    assert {".", ".eu", ".us"} <= set(registry.get("/contexts"))
    assert registry.get("/contexts/.eu/subjects") == [":.eu:far-value"]
    assert registry.get("/subjects?subjectPrefix=:*:far") == [":.eu:far-value", ":.us:far-value"]
    assert registry.get("/subjects?subjectPrefix=far") == []
    assert registry.get("/contexts/.eu/schemas/ids/1/schema") == avro("Eu")
    assert registry.get("/schemas/ids/1/schema?subject=:.us:far-value") == avro("Us")
    assert registry.get("/contexts/.us/subjects/far-value/versions") == [1]
    registry.ok("PUT", "/mode/:.asia:", {"mode": "IMPORT"})
    registry.register(":.asia:near-value", avro("Asia"), id=9000)
    assert registry.get("/schemas/ids/9000/schema?subject=near-value") == avro("Asia")
    assert registry.call("GET", "/schemas/ids/9000").code == 40403
    assert registry.register(":.:plain", avro("Plain")) == registry.get("/subjects/plain/versions/1")["id"]


def test_concurrent_registrations_get_distinct_ids_and_versions(registry, c):
    with ThreadPoolExecutor(8) as threads:
        ids = list(threads.map(lambda n: registry.register(f"{c}s{n % 2}", avro("R", f"f{n // 2}_{n}")), range(16)))
    assert sorted(ids) == list(range(1, 17))
    assert registry.get(f"/subjects/{c}s0/versions?offset=2&limit=3") == [3, 4, 5]


def nested(depth):
    return {"a": nested(depth - 1)} if depth else 1


VERSIONS = "/subjects/bad/versions"
MANY_REFERENCES = [{"name": f"n{n}", "subject": "known", "version": 1} for n in range(201)]
BAD_REQUESTS = {
    "unknown route": ("GET", "/associations/resources/-/orders", None, 404),
    "wrong method": ("PUT", "/subjects", {}, 405),
    "unknown subject": ("GET", "/subjects/nobody/versions", None, 40401),
    "lookup in an unknown subject": ("POST", "/subjects/nobody", body("int"), 40401),
    "unknown version": ("GET", "/subjects/known/versions/9", None, 40402),
    "check against an unknown version": ("POST", "/compatibility/subjects/known/versions/9", body("int"), 40402),
    "unknown id": ("GET", "/schemas/ids/99999", None, 40403),
    "id of 5000 digits": ("GET", "/schemas/ids/" + "9" * 5000, None, 40403),
    "unknown guid": ("GET", f"/schemas/guids/{uuid.UUID(int=1)}", None, 40403),
    "version 0": ("GET", "/subjects/known/versions/0", None, 42202),
    "version in words": ("DELETE", "/subjects/known/versions/one", None, 42202),
    "bad limit": ("GET", "/subjects?limit=x", None, 400),
    "path that is not UTF-8": ("GET", "/subjects/%ff/versions", None, 400),
    "no JSON": ("POST", VERSIONS, b"{", 400),
    "no UTF-8": ("POST", VERSIONS, b'{"schema":"\xff"}', 400),
    "no object": ("POST", VERSIONS, [], 400),
    "deep body": ("POST", VERSIONS, b"[" * 100_000, 400),
    "deep metadata": ("POST", VERSIONS, body("int", metadata=nested(20)), 400),
    "NaN": ("POST", VERSIONS, body("int", metadata={"a": float("nan")}), 400),
    "wide metadata": ("POST", VERSIONS, body("int", metadata={"a": [0] * 30_000}), 413),
    "no schema": ("POST", VERSIONS, {}, 42201),
    "schema as an object": ("POST", VERSIONS, {"schema": {"type": "int"}}, 42201),
    "invalid schema": ("POST", VERSIONS, body("nothing"), 42201),
    "lone surrogate": ("POST", VERSIONS, {"schema": '"\ud800"'}, 42201),
    "deep schema": ("POST", VERSIONS, {"schema": '{"type":' * 5000 + '"int"' + "}" * 5000}, 42201),
    "unknown type": ("POST", VERSIONS, body("int", schemaType="XML"), 42201),
    "malformed reference": ("POST", VERSIONS, body("int", references=[None]), 42201),
    "version out of turn": ("POST", VERSIONS, body("int", version=5), 42201),
    "many references": ("POST", VERSIONS, body("int", references=MANY_REFERENCES), 42209),
    "large schema": ("POST", VERSIONS, body({**avro("R"), "doc": "x" * 2**20}), 42209),
    "large record": ("POST", VERSIONS, body("int", metadata={"a": "x" * 2**21}), 42209),
    "bad level": ("PUT", "/config", {"compatibility": "SIDEWAYS"}, 42203),
    "level of the wrong type": ("PUT", "/config", {"compatibility": 1}, 42203),
    "bad mode": ("PUT", "/mode", {"mode": "FORWARD"}, 42204),
    "control character": ("POST", "/subjects/a%0Ab/versions", body("int"), 42208),
    "context alone": ("POST", "/subjects/:.eu:/versions", body("int"), 42208),
    "long subject": ("POST", f"/subjects/{quote('x' * 1025)}/versions", body("int"), 42208),
}


@pytest.mark.parametrize("case", BAD_REQUESTS)
def test_a_bad_request_gets_its_code_and_stores_nothing(registry, case):
    method, path, sent, code = BAD_REQUESTS[case]
    registry.register("known", '"int"')
    before = registry.get("/schemas?deleted=true")
    reply = registry.call(method, path, sent)
    assert (reply.status, reply.code) == (int(str(code)[:3]), code), reply
    assert reply.body["message"]
    assert registry.get("/schemas?deleted=true") == before
    assert "Traceback" not in registry.log()


@pytest.mark.parametrize(
    ("headers", "code"),
    [
        ({"Content-Type": "application/json; charset=utf-8"}, 200),
        ({"Content-Type": "text/plain"}, 415),
        ({"Origin": "https://example.com"}, 40301),
        ({"Content-Length": str(5 << 20)}, 413),
    ],
)
def test_headers_are_checked(registry, headers, code):
    assert registry.call("POST", "/subjects/known/versions", body("int"), headers).code == code


def start_request(registry):
    """A connection on which the registry waits for a body of two bytes."""
    address = urlsplit(registry.url)
    connection = socket.create_connection((address.hostname, address.port), 60)
    connection.sendall(b"PUT /config HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n")
    assert connection.recv(100).startswith(b"HTTP/1.1 100 ")
    return connection


def test_requests_beyond_the_limit_are_refused_while_reads_continue(registry):
    with contextlib.ExitStack() as stack:
        waiting = [stack.enter_context(start_request(registry)) for _ in range(MAX_PENDING)]
        assert registry.call("PUT", "/config", {}).code == 429
        assert registry.get("/schemas/types")
        for each in waiting:
            each.sendall(b"{}")
            assert each.recv(100).startswith(b"HTTP/1.1 422 ")
    assert registry.call("PUT", "/config", {}).code == 42203


def test_a_write_whose_client_has_gone_is_dropped(registry, c):
    registry.register(f"{c}s", avro("R"))
    registry.pause()
    try:
        with contextlib.closing(registry.connect()) as connection:
            connection.request("POST", f"/subjects/{c}s/versions", json.dumps(body(avro("R", "gone"))))
    finally:
        registry.resume()
    assert registry.register(f"{c}s", avro("R", "present")) == 2
    assert "Traceback" not in registry.log()


def test_an_open_registry_refuses_foreign_host_names(registry, make_registry):
    proxied, foreign = make_registry("--allowed-host=Proxy.example").start(), {"Host": "proxy.example:80"}
    assert [each.call("GET", "/subjects", headers=foreign).status for each in (registry, proxied)] == [421, 200]

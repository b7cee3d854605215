"""The API in this process, over a topic in memory: what a denied user learns, and values of the wrong type."""

import asyncio
import copy
import gc
import json
import weakref
from types import SimpleNamespace
from urllib.parse import quote

import pytest
from aiohttp.test_utils import RawTestServer
from aiohttp.test_utils import TestClient as Client
from yarl import URL

from odradek.registry.access import Caller
from odradek.registry.comparisons import Comparisons
from odradek.registry.errors import Code, RestError
from odradek.registry.formats import operations
from odradek.registry.rest.api import Api
from odradek.registry.rest.metrics import Metrics
from odradek.registry.rest.web import Front
from odradek.registry.rest.writes import Writes
from odradek.registry.state import State
from odradek.reporting.audit import AuditLog
from tests.support.registry import Reply, Rest, avro


class Store:
    """Always the writer."""

    is_writer, is_healthy, lost, me = True, True, None, SimpleNamespace(instance="me")

    def __init__(self):
        self.state, self.records = State(), []

    async def catch_up(self):
        pass

    async def commit(self, decide):
        change = decide()
        for each in change.records:
            self.state.apply(len(self.records), *each)
            self.records.append(each)
        return change.response


class Pool:
    async def parse(self, source):
        return operations.parse(source)

    async def serialized(self, source):
        return operations.serialized(source)

    async def resolved(self, source):
        return operations.resolved(source)

    async def reasons(self, reader, writer, lenient):
        return operations.reasons(reader, writer, lenient)

    async def changed_meanings(self, reader, writer):
        return operations.changed_meanings(reader, writer)


class User(Caller):
    """May do everything, except with the subjects in `denied`."""

    def __init__(self):
        self.denied = set()

    async def caller(self, authorization):
        return self

    async def allowed(self, operation, subjects):
        subjects = set(subjects)
        "".join(subjects).encode()  # as a request to the brokers would
        return subjects - self.denied

    async def may_describe_any(self, subjects):
        return bool(set(subjects) - self.denied)

    async def require(self, operation, subject):
        if not await self.allowed(operation, [subject]):
            raise RestError(Code.FORBIDDEN, f"needs {subject}")


class InProcess(Rest):
    def __init__(self, runner):
        self.store, self.user, self._run = Store(), User(), runner.run
        state = self.store.state
        comparisons = Comparisons(state, Pool())
        api = Api(state, comparisons, Writes(self.store, None, None))
        front = Front(
            api, self.store, self.user, Metrics(self.store, comparisons), ["registry.example"], AuditLog(lambda: 0)
        )
        self._client = self._run(self._started(front))

    async def _started(self, front):
        client = Client(RawTestServer(front.handle, host="127.0.0.1"))
        await client.start_server()
        return client

    def call(self, method, path, body=None, headers=None):
        async def send():
            async with self._client.request(method, URL(path, encoded=True), json=body, headers=headers) as response:
                text = await response.text()
                return Reply(response.status, text if path == "/metrics" else json.loads(text))

        return self._run(send())

    def close(self):
        self._run(self._client.close())


@pytest.fixture
def api():
    with asyncio.Runner() as runner:
        made = InProcess(runner)
        yield made
        made.close()


def referring(name, target, subject, version=1):
    references = [{"name": target, "subject": subject, "version": version}]
    return {"schema": json.dumps(avro(name, {"name": "part", "type": target})), "references": references}


@pytest.mark.parametrize("path", ["/subjects/own/versions", "/subjects/own", "/compatibility/subjects/own/versions"])
def test_a_denied_reference_reveals_nothing_of_its_subject(api, path):
    api.register("deep", avro("Deep"))
    api.register("hidden", **referring("Hidden", "Deep", "deep"))
    api.user.denied = {"deep", "hidden", "missing"}
    for subject, version in (("hidden", 1), ("hidden", 2), ("hidden", -1), ("missing", 1)):
        reply = api.call("POST", path, referring("Own", "Hidden", subject, version))
        assert reply.body == {"error_code": 40301, "message": f"needs {subject}"}
    api.user.denied = {"deep"}
    assert api.call("POST", path, referring("Own", "Hidden", "hidden")).code == 40301


@pytest.mark.parametrize("path", ["/subjects/own/versions", "/compatibility/subjects/own/versions?verbose=true"])
def test_reasons_do_not_describe_a_denied_reference(api, path):
    api.register("hidden", avro("Hidden", {"name": "salary", "type": "int"}))
    api.register("own", **referring("Own", "Hidden", "hidden"))
    api.ok("PUT", "/config", {"compatibility": "FORWARD"})
    probe = {"schema": json.dumps(avro("Own", {"name": "part", "type": avro("Hidden")}))}
    assert "salary" in str(api.call("POST", path, probe))
    api.user.denied = {"hidden"}
    reply = api.call("POST", path, probe)
    assert reply.code == 40901 or reply.body["is_compatible"] is False
    assert "salary" not in str(reply)


@pytest.mark.parametrize("path", ["/subjects/own/versions/1", "/schemas/ids/2"])
def test_a_denied_reference_is_not_written_out(api, path):
    api.register("hidden", avro("Hidden", "salary"))
    api.register("own", **referring("Own", "Hidden", "hidden"))
    assert "salary" in api.get(f"{path}?format=resolved")["schema"]
    api.user.denied = {"hidden"}
    assert (api.call("GET", path).code, api.call("GET", f"{path}?format=resolved").code) == (200, 40301)


def test_a_denied_alias_does_not_name_its_target(api):
    api.ok("PUT", "/config/alias", {"alias": "target"})
    api.user.denied = {"alias", "target"}
    assert api.call("GET", "/subjects/alias/versions").body == {"error_code": 40301, "message": "needs alias"}


def test_a_later_schema_with_the_same_guid_does_not_replace_the_first(api):
    text = '{"type":"string","note":1}'
    api.register("first", text)
    api.register("second", text, schemaType="JSON")
    guid = api.get("/subjects/first/versions/1")["guid"]
    assert api.get("/subjects/second/versions/1")["guid"] == guid
    assert api.get(f"/schemas/guids/{guid}") == {"schema": text, "guid": guid}


@pytest.mark.parametrize(
    ("scope", "config"),
    [("/s", {"validateFields": True}), ("", {"validateRules": True}), ("", {"alias": "a"}), ("/:.eu:", {"alias": "a"})],
)
def test_a_config_that_would_have_no_effect_is_refused(api, scope, config):
    reply = api.call("PUT", f"/config{scope}", config | {"compatibility": "NONE"})
    assert (reply.code, api.store.records) == (42203, [])
    assert next(iter(config)) in reply.body["message"]


def test_validation_may_be_turned_off(api):
    config = {"validateFields": False, "validateRules": False}
    assert api.ok("PUT", "/config", config) == config


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("Metadata", {"properties": 5}),
        ("Metadata", {"properties": {"a": []}}),
        ("Metadata", {"tags": {"a": "PII"}}),
        ("Metadata", {"tags": {"a": [1]}}),
        ("Metadata", {"sensitive": "a"}),
        ("RuleSet", {"domainRules": {"name": "r"}}),
        ("RuleSet", {"migrationRules": ["r"]}),
        ("RuleSet", {"encodingRules": [{"name": 1}]}),
        ("RuleSet", {"domainRules": [{"name": "r", "params": ["a"]}]}),
        ("RuleSet", {"domainRules": [{"name": "r", "disabled": "no"}]}),
    ],
    ids=str,
)
def test_metadata_and_rules_that_clients_could_not_read_are_refused(api, name, value):
    assert api.try_register("s", '"int"', **{name[0].lower() + name[1:]: value}).code == 42201
    for layer in ("default", "override"):
        assert api.call("PUT", "/config", {layer + name: value}).code == 42203
    assert api.store.records == []


def test_a_number_or_boolean_in_the_properties_becomes_a_string(api):
    api.register("s", '"int"', metadata={"properties": {"major": 2, "final": True}, "tags": None})
    found = api.get("/subjects/s/metadata?key=major&value=2")
    assert found["metadata"] == {"properties": {"major": "2", "final": "true"}}


def test_an_erased_schema_leaves_the_memory(api):
    api.register("s", avro("R"))
    api.register("s", avro("R", "x"))  # prints version 1 to compare it
    erased = weakref.ref(api.store.state.version("s", 1))
    api.ok("DELETE", "/subjects/s")
    api.ok("DELETE", "/subjects/s?permanent=true")
    gc.collect()
    assert erased() is None


ODD_VALUES = [None, True, 0, -2, 2**70, 1.5, "", "\ud800", ":.", ":.:", "x" * 2000, [], [[]], {}, {"": {}}]
RULES = {"domainRules": [{"name": "r", "tags": ["t"], "params": {"a": "b"}}]}
METADATA = {"properties": {"a": "b"}, "tags": {"a": ["t"]}, "sensitive": ["a"]}
SCHEMA = referring("Own", "Part", "part") | {"schemaType": "AVRO", "metadata": METADATA, "ruleSet": RULES}
CONFIG = {"compatibility": "FULL", "compatibilityGroup": "a", "compatibilityPolicy": "STRICT", "normalize": True}


def variants(value):
    """Copies in which one member, at any depth, is odd."""
    members = value if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ()
    for member in members:
        for odd in (*ODD_VALUES, *variants(value[member])):
            changed = copy.copy(value)
            changed[member] = odd
            yield changed


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("POST", "/subjects/own/versions", SCHEMA | {"id": -1, "version": 0}),
        ("PUT", "/config/own", CONFIG | {"alias": "", "defaultMetadata": METADATA, "overrideRuleSet": RULES}),
        ("PUT", "/mode/own", {"mode": "READWRITE"}),
    ],
    ids=["schema", "config", "mode"],
)
def test_no_odd_value_breaks_a_request_or_the_topic(api, method, path, body):
    api.register("part", avro("Part"))
    api.ok(method, path, body)
    for each in variants(body):
        written = len(api.store.records)
        assert api.call(method, path, each).status < 500, each
        if len(api.store.records) > written:
            assert api.call("POST", "/compatibility/subjects/own/versions/latest", SCHEMA).status < 500, each
    assert api.store.state.skipped == 0


@pytest.mark.parametrize("subject", ["a b", "a%2Fb", "é/ü?#", '"\\', "a:b", ":a", ":.a.b:c:d", "__odradek_writer"])
def test_an_odd_subject_is_stored_and_erased(api, subject):
    path = f"/subjects/{quote(subject, safe='')}"
    api.register(subject, '"int"')
    assert api.get("/subjects") == [api.get(f"{path}/versions/1")["subject"]] == [subject]
    assert api.ok("DELETE", path) == api.ok("DELETE", f"{path}?permanent=true") == [1]
    assert api.get("/subjects?deleted=true") == []

"""The client of a registry: login, TLS, references, what is remembered, and a registry that fails."""

from __future__ import annotations

import base64
import json
import pickle
import ssl
import threading
from collections import Counter
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

from odradek.network.client import long_waits
from odradek.schemas.errors import RegistryError, UnknownSchemaError
from odradek.schemas.identity import Guid
from odradek.schemas.registry import client as registry_module
from odradek.schemas.registry.client import AVRO, PROTOBUF, HttpRegistry, Schema, open_registry
from odradek.spark_jobs.schemas import outages
from odradek.spark_jobs.schemas.outages import open_for_query
from odradek.spark_jobs.workers import contact
from odradek.timer.backoff import Backoff
from odradek.timer.clock import SystemClock
from tests.support.certificates import Authority

HOUR_MS = 3_600_000
LOGIN = "Basic " + base64.b64encode(b"me:secret").decode()


class Answers:
    """What the server says by path, how often it was asked, and how often it fails before that."""

    def __init__(self) -> None:
        self.by_path: dict[str, Any] = {}
        self.asked: Counter[str] = Counter()
        self.failures = 0
        self.failure_status = 500
        self.login: str | None = None
        self.not_found = b'{"error_code": 40403, "message": "Schema not found"}'
        self.redirects: dict[str, str] = {}
        self.logins: dict[str, str | None] = {}


@pytest.fixture
def answers() -> Answers:
    return Answers()


@pytest.fixture
def server(answers: Answers, monkeypatch: pytest.MonkeyPatch) -> Iterator[ThreadingHTTPServer]:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            answers.asked[self.path] += 1
            found = answers.by_path.get(self.path)
            status = 404 if found is None else 200
            if is_failure := answers.failures:
                answers.failures -= 1
                status = answers.failure_status
            if answers.login not in (None, self.headers["Authorization"]):
                status = 401
            body = json.dumps(found if status == 200 else {"error_code": status}).encode()
            if status == 404 and not is_failure:
                body = answers.not_found
            answers.logins[self.path] = self.headers["Authorization"]
            self.send_response(307 if self.path in answers.redirects else status)
            if self.path in answers.redirects:
                self.send_header("Location", answers.redirects[self.path])
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *args: Any) -> None:
            pass

    monkeypatch.setattr(registry_module, "_BACKOFF_MS", Backoff(1, 8))
    registry_module.known_schemas.cache_clear()  # a port may be used again
    monkeypatch.setattr(contact, "_reached", set())
    made = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    thread = threading.Thread(target=made.serve_forever, args=(0.01,), daemon=True)
    thread.start()
    yield made
    made.shutdown()
    made.server_close()
    thread.join(10)


def url(server: ThreadingHTTPServer, scheme: str = "http") -> str:
    return f"{scheme}://127.0.0.1:{server.server_address[1]}"


def test_login_and_tls(answers: Answers, server: ThreadingHTTPServer, tmp_path: Path) -> None:
    authority = Authority()
    identity = authority.issue("127.0.0.1")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(identity.pem_file(tmp_path / "server.pem"))
    server.socket = context.wrap_socket(server.socket, server_side=True)
    answers.login = LOGIN
    answers.by_path["/schemas/ids/1"] = {"schema": '"int"'}
    trusted = str(authority.pem_file(tmp_path / "ca.pem"))
    found = open_registry(url(server, "https"), user="me", password="secret", ca=trusted)
    travelled = pickle.loads(pickle.dumps(found))
    assert travelled.by_id(1) == (1, AVRO, '"int"', ())
    assert "secret" not in repr(found)
    with pytest.raises(RegistryError, match="returned HTTP 401"):
        open_registry(f"{url(server, 'https')}/", user="me", password="wrong", ca=trusted).by_id(1)
    with pytest.raises(RegistryError, match="CERTIFICATE_VERIFY_FAILED"):
        HttpRegistry(url(server, "https") + "/untrusted", "me", "secret").by_id(1)
    open_for_query(url(server, "https"), user="me", password="secret", ca=trusted, subject="a").by_id(1)
    with pytest.raises(RegistryError, match="CERTIFICATE_VERIFY_FAILED"):
        open_for_query(url(server, "https"), outage_timeout_ms=HOUR_MS).by_id(2)
    with pytest.raises(RegistryError, match="No such file"):
        open_registry("https://h", ca=str(tmp_path / "not there"))


def test_references_come_before_what_refers_to_them(answers: Answers, server: ThreadingHTTPServer) -> None:
    def reference(name: str) -> dict[str, Any]:
        return {"name": f"{name}.proto", "subject": f"s/{name}", "version": 3}

    answers.by_path["/schemas/ids/1"] = {
        "schema": "main",
        "schemaType": "PROTOBUF",
        "references": [reference("a"), reference("b")],
    }
    answers.by_path["/subjects/s%2Fa/versions/3?deleted=true"] = {
        "id": 2,
        "schema": "A",
        "references": [reference("b")],
    }
    answers.by_path["/subjects/s%2Fb/versions/3?deleted=true"] = {"id": 3, "schema": "B"}
    found = HttpRegistry(url(server)).by_id(1)
    assert found == (1, PROTOBUF, "main", (("b.proto", "B"), ("a.proto", "A")))


def test_what_is_remembered_is_bounded(answers: Answers, server: ThreadingHTTPServer) -> None:
    for number in range(5):
        answers.by_path[f"/schemas/ids/{number}"] = {"schema": "x"}
    client = HttpRegistry(url(server), cache_size=3)
    for number in (0, 1, 2, 0, 3, 0, 1):
        client.by_id(number)
    assert [answers.asked[f"/schemas/ids/{number}"] for number in range(4)] == [1, 2, 1, 1]


def test_a_registry_that_fails_and_the_next(answers: Answers, server: ThreadingHTTPServer) -> None:
    answers.by_path["/subjects/s/versions/latest"] = {"id": 7, "schema": "x"}
    answers.failures = 3
    assert HttpRegistry(url(server)).by_subject("s", "latest").id == 7
    answers.failures = 9
    with pytest.raises(RegistryError, match=r"subjects/s/versions/latest to .* failed: HTTP Error 500"):
        HttpRegistry(url(server)).by_subject("s", "latest")
    answers.failures = 0
    assert HttpRegistry(f"http://127.0.0.1:1, {url(server)}").by_subject("s", "latest").id == 7
    with pytest.raises(UnknownSchemaError):
        HttpRegistry(url(server)).by_subject("s", "2")
    answers.by_path["/schemas/ids/1"] = ["no object"]
    with pytest.raises(RegistryError, match="not a JSON object"):
        HttpRegistry(url(server)).by_id(1)


def test_an_id_is_looked_up_in_the_context_of_the_subject(answers: Answers, server: ThreadingHTTPServer) -> None:
    answers.by_path = {
        "/schemas/ids/1": {"schema": "default"},
        "/schemas/ids/1?subject=%3A.eu%3Aorders": {"schema": "eu"},
        "/schemas/ids/1?subject=%3A.us%3A": {"schema": "us"},
        "/schemas/ids/1?subject=linked": {"schema": "linked"},
        "/schemas/ids/2": {"schema": "only in the default context"},
    }

    def text(number: int = 1, **scope: Any) -> str:
        return pickle.loads(pickle.dumps(open_registry(url(server), **scope))).by_id(number).text

    assert text() == "default"
    assert text(subject=":.eu:orders") == text(subject="orders", context=".eu") == "eu"
    assert text(context="us") == text(context=":.us:") == "us"
    assert text(subject="linked") == "linked"
    # Registered under another subject of the same context.
    assert text(subject=":.us:orders") == "us"
    assert text(subject="orders") == "default"
    with pytest.raises(UnknownSchemaError):
        text(2, subject=":.eu:orders")
    assert open_registry(url(server), context="eu").place != open_registry(url(server), context="us").place


def test_contexts_that_are_refused(tmp_path: Path) -> None:
    with pytest.raises(RegistryError, match="is not in context"):
        open_registry("http://127.0.0.1:1", subject=":.eu:orders", context=".us")
    with pytest.raises(RegistryError, match="not a context name"):
        open_registry("http://127.0.0.1:1", context=":.eu:orders")
    with pytest.raises(RegistryError, match="has no contexts"):
        open_registry(str(tmp_path), context=".eu")


def refer(name: str, subject: str) -> dict[str, Any]:
    return {"name": name, "subject": subject, "version": 1}


def test_references_are_in_the_context_of_their_parent(answers: Answers, server: ThreadingHTTPServer) -> None:
    main = {"id": 1, "schema": "main", "references": [refer("a", "a"), refer("b", ":.shared:b")]}
    answers.by_path = {
        "/schemas/ids/1?subject=%3A.eu%3A": main,
        "/subjects/%3A.eu%3Aorders/versions/latest": main,
        "/schemas/ids/1?subject=linked": {**main, "subject": ":.eu:linked"},
        "/subjects/a/versions/1?deleted=true": {"schema": "another a"},
        "/subjects/%3A.eu%3Aa/versions/1?deleted=true": {"schema": "A"},
        "/subjects/%3A.shared%3Ab/versions/1?deleted=true": {"schema": "B", "references": [refer("c", "c")]},
        "/subjects/%3A.shared%3Ac/versions/1?deleted=true": {"schema": "C"},
    }
    expected = (1, AVRO, "main", (("a", "A"), ("c", "C"), ("b", "B")))
    assert open_registry(url(server), context=".eu").by_id(1) == expected
    assert open_registry(url(server), context=".eu").by_subject("orders", "latest") == expected
    assert open_registry(url(server)).by_subject(":.eu:orders", "latest") == expected
    assert open_registry(url(server), subject="linked").by_id(1) == expected


def test_references_that_form_a_cycle(answers: Answers, server: ThreadingHTTPServer) -> None:
    answers.by_path["/schemas/ids/1"] = {"schema": "main", "references": [refer("a", "a")]}
    answers.by_path["/subjects/a/versions/1?deleted=true"] = {"schema": "A", "references": [refer("a", "a")]}
    assert HttpRegistry(url(server)).by_id(1).references == (("a", "A"),)


def null_mode_errors(server: ThreadingHTTPServer) -> dict[int, str]:
    """The errors of decoding one record with schema id 1 in the mode that tolerates unknown ids."""
    import pyarrow as pa

    from odradek.frames.schemas.decoding import make_decoder
    from odradek.spark_jobs.schemas.decoding import NULL, Decode

    client, reader = HttpRegistry(url(server)), Schema(2, AVRO, '"int"')
    work = Decode(client, reader, None, "value", "value", NULL, None)
    return work.decode(make_decoder(client.place, reader, None), pa.array([b"\0\0\0\0\1\2"]))[1]


@pytest.mark.parametrize(
    "body", [b"<html>404 Not Found</html>", b"", b"[]", b'{"message": "no route"}', b'{"error_code": 404}', b"\xff"]
)
def test_only_the_registrys_error_code_means_an_unknown_id(
    answers: Answers, server: ThreadingHTTPServer, body: bytes
) -> None:
    assert "the registry has no schemas/ids/1" in null_mode_errors(server)[0]
    answers.not_found = body
    with pytest.raises(RegistryError, match="404 without a schema registry error code"):
        null_mode_errors(server)


@pytest.mark.parametrize(
    ("response", "message"),
    [
        ({"schema": '"A"', "references": [refer("A", "gone")]}, "reference A cannot be resolved"),
        ({"status": "ok"}, "contains no schema"),
        ({"schema": '"A"', "references": [{"name": "A"}]}, "a reference without"),
    ],
)
def test_a_broken_response_is_not_an_unknown_id(
    answers: Answers, server: ThreadingHTTPServer, response: Any, message: str
) -> None:
    answers.by_path["/schemas/ids/1"] = response
    with pytest.raises(RegistryError, match=message):
        null_mode_errors(server)


def test_the_next_url_is_tried_after_a_proxys_404(answers: Answers, server: ThreadingHTTPServer) -> None:
    answers.not_found = b"no route"
    answers.by_path["/second/schemas/ids/1"] = {"schema": "x"}
    assert HttpRegistry(f"{url(server)}/first,{url(server)}/second").by_id(1).text == "x"


def test_the_password_does_not_follow_a_redirect_to_another_origin(
    answers: Answers, server: ThreadingHTTPServer
) -> None:
    with ThreadingHTTPServer(("127.0.0.1", 0), server.RequestHandlerClass) as other:
        other.timeout = 30
        thread = threading.Thread(target=other.handle_request, daemon=True)
        thread.start()
        answers.redirects = {"/schemas/ids/1": "/moved", "/moved": f"{url(other)}/elsewhere"}
        answers.by_path["/elsewhere"] = {"schema": "x"}
        assert HttpRegistry(url(server), "me", "secret").by_id(1).text == "x"
        thread.join(10)
    assert answers.logins == {"/schemas/ids/1": LOGIN, "/moved": LOGIN, "/elsewhere": None}


def in_a_new_worker(answers, server, **options):
    """Return a client that has reached the registry on the driver."""
    answers.by_path["/schemas/ids/1"] = {"schema": '"int"'}
    (client := open_for_query(url(server), **options)).by_id(1)
    sent = pickle.dumps(client)
    contact._reached.clear()
    return pickle.loads(sent)


@pytest.mark.parametrize("status", [404, 408, 429, 503])
@pytest.mark.parametrize("failures", [1, 2, 11, 12])
def test_an_outage_never_makes_a_schema_unknown(answers, server, status, failures):
    client, guid = in_a_new_worker(answers, server), Guid.of(bytes(16))
    for number, path in ((2, "ids/2"), (guid, f"guids/{guid}")):
        answers.by_path[f"/schemas/{path}"] = {"schema": '"long"'}
        answers.failures, answers.failure_status = failures, status
        assert client.by_id(number).text == '"long"'


def test_the_wait_for_a_registry_is_reported_and_ends(answers, server, monkeypatch, caplog):
    monkeypatch.setattr(long_waits, "FIRST_MS", 0)
    monkeypatch.setattr(outages, "_waits", long_waits.LongWaits(SystemClock(), outages.logger.warning))
    client = in_a_new_worker(answers, server, outage_timeout_ms=200)
    answers.failures = -1
    with pytest.raises(RegistryError, match="failed: HTTP Error 500") as raised:
        client.by_id(2)
    assert not isinstance(raised.value, UnknownSchemaError)
    assert f"still waiting for the schema registry at {url(server)}" in caplog.text


def test_a_wrong_address_or_login_is_not_waited_for(answers, server):
    answers.failures = 4
    with pytest.raises(RegistryError, match="HTTP Error 500"):
        open_for_query(url(server)).by_id(1)
    client, answers.login = in_a_new_worker(answers, server), LOGIN
    with pytest.raises(RegistryError, match="HTTP 401"):
        client.by_id(2)
    assert answers.asked["/schemas/ids/2"] == 1
    with pytest.raises(ValueError, match="outage_timeout_ms is '60s'"):
        open_for_query(url(server), outage_timeout_ms="60s")


def test_a_refusal_does_not_prove_the_address(answers, server):
    answers.login, answers.not_found = LOGIN, b"no such page"
    with pytest.raises(RegistryError, match="HTTP 401"):
        open_for_query(f"{url(server)}/wrong").by_id(1)
    with pytest.raises(RegistryError, match="check the URL"):
        open_for_query(f"{url(server)}/wrong", user="me", password="secret", outage_timeout_ms=2000).by_id(1)
    assert answers.asked["/wrong/schemas/ids/1"] == 1 + 4

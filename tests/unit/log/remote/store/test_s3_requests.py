"""The S3 store against a scripted server on the loopback interface: what it sends, and what it makes of failures."""

import base64
import hashlib
import sys
import threading
import traceback
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import obstore.store
import pytest

from odradek.broker.assembly.tiering import _configured
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.cli.remote.stores import opened, store_settings
from odradek.log.remote.store.interface import Archived, Conflict, NotFound, StoreError
from odradek.log.remote.store.opening import SETTING, open_store
from odradek.log.remote.store.probe import UnsuitableStore, probe
from odradek.spark_jobs.options.store import StoreOptions

KEYS = {"access.key.id": "HIDDEN-id", "secret.access.key": "HIDDEN-secret"}
REQUESTS = {
    "get": lambda store: store.get("a/b"),
    "get_range": lambda store: store.get_range("a/b", 0, 1),
    "put": lambda store: store.put("a/b", b"x"),
    "create": lambda store: store.replace("a/b", b"x", None),
    "replace": lambda store: store.replace("a/b", b"x", '"1"'),
    "delete": lambda store: store.delete(["a/b"]),
    "keys": lambda store: list(store.keys("a/")),
    "folders": lambda store: store.folders("a/"),
}
every_request = pytest.mark.parametrize("send", REQUESTS.values(), ids=REQUESTS)


def error(status, code):
    """As Amazon S3 does, it quotes the credentials."""
    return status, f"<Error><Code>{code}</Code><AWSAccessKeyId>HIDDEN-id</AWSAccessKeyId></Error>".encode()


class Handler(BaseHTTPRequestHandler):
    def respond(self):
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.seen.append((self.command, self.path, self.headers))
        answer = self.server.answer(self)
        if answer is not None:
            self.send_response(answer[0])
            self.send_header("Content-Length", str(len(answer[1])))
            self.send_header("ETag", '"1"')
            self.send_header("Last-Modified", "Mon, 01 Jan 2024 00:00:00 GMT")
            self.end_headers()
            self.wfile.write(answer[1])

    do_GET = do_PUT = do_POST = do_DELETE = respond

    def log_message(self, *_):
        pass


@pytest.fixture
def server():
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.seen, server.answer = [], lambda _: (200, b"")
        server.url = f"http://127.0.0.1:{server.server_port}"
        options = {"endpoint": server.url, "region": "here-1", **KEYS}
        server.open = lambda more=None, **how: open_store("s3://bucket/pre/fix/", options | (more or {}), **how)
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield server
        server.shutdown()


@pytest.fixture(autouse=True)
def short_backoff(monkeypatch):
    monkeypatch.setattr("odradek.log.remote.store.s3._BACKOFF_MS", 2)


def outage(send, store):
    with pytest.raises(StoreError) as raised:
        send(store)
    assert type(raised.value) is StoreError
    return raised.value


def test_a_large_object_is_one_request(server):
    server.open().put("a/b", bytes(12 << 20))
    assert [request[:2] for request in server.seen] == [("PUT", "/bucket/pre/fix/a/b")]


@pytest.mark.parametrize("token", [None, "HIDDEN-token"])
def test_the_environment_changes_neither_the_address_nor_the_credentials(server, monkeypatch, token):
    for name in ("ACCESS_KEY_ID", "SECRET_ACCESS_KEY", "SESSION_TOKEN", "REGION", "BUCKET"):
        monkeypatch.setenv(f"AWS_{name}", "other")
    for name in ("ENDPOINT_URL", "ENDPOINT_URL_S3"):
        monkeypatch.setenv(f"AWS_{name}", f"{server.url}/other")
    for name in ("SKIP_SIGNATURE", "VIRTUAL_HOSTED_STYLE_REQUEST", "UNSIGNED_PAYLOAD"):
        monkeypatch.setenv(f"AWS_{name}", "true")
    monkeypatch.setenv("AWS_CONDITIONAL_PUT", "disabled")
    server.open({"session.token": token or ""}).replace("a", b"x", None)
    [(_, path, headers)] = server.seen
    assert (path, headers["If-None-Match"], headers["X-Amz-Security-Token"]) == ("/bucket/pre/fix/a", "*", token)
    assert "Credential=HIDDEN-id/" in headers["Authorization"]
    assert "/here-1/s3/" in headers["Authorization"]
    assert len(headers["X-Amz-Content-Sha256"]) == 64


@every_request
@pytest.mark.parametrize("answer", [error(404, "NoSuchBucket"), (404, b"default backend")], ids=["bucket", "proxy"])
def test_a_404_that_is_not_about_the_key_is_an_outage(server, send, answer):
    server.answer = lambda _: answer
    assert "404" in str(outage(send, server.open()))


@pytest.mark.parametrize(
    ("name", "answer", "expected"),
    [
        ("get", error(404, "NoSuchKey"), NotFound),
        ("get_range", error(404, "NoSuchKey"), NotFound),
        ("get", error(403, "InvalidObjectState"), Archived),
        ("get_range", error(403, "InvalidObjectState"), Archived),
        ("replace", error(404, "NoSuchKey"), Conflict),
        ("replace", error(412, "PreconditionFailed"), Conflict),
        ("replace", error(409, "ConditionalRequestConflict"), Conflict),
        ("create", error(412, "PreconditionFailed"), Conflict),
        ("create", error(409, "ConditionalRequestConflict"), Conflict),
    ],
)
def test_answers_about_the_key(server, name, answer, expected):
    server.answer = lambda _: answer
    with pytest.raises(expected):
        REQUESTS[name](server.open())


@every_request
def test_no_error_holds_a_secret(server, send):
    server.answer = lambda _: error(403, "InvalidAccessKeyId")
    store = server.open()
    failure = outage(send, store)
    assert "403 InvalidAccessKeyId" in str(failure)
    while failure is not None:
        assert "HIDDEN" not in "".join(traceback.format_exception(failure)) + repr(vars(store))
        failure = failure.__context__


@every_request
def test_a_failing_server_is_asked_three_times_at_most(server, send):
    server.answer = lambda _: error(503, "SlowDown")
    assert "503" in str(outage(send, server.open()))
    assert 1 <= len(server.seen) <= 3


def success(request):
    if request.command == "POST":
        return 200, b"<DeleteResult><Deleted><Key>pre/fix/a/b</Key></Deleted></DeleteResult>"
    return 200, b"<ListBucketResult></ListBucketResult>"


@pytest.mark.parametrize("name", sorted(REQUESTS.keys() - {"get_range"}))
def test_a_command_waits_for_a_busy_server(server, name):
    server.answer = lambda request: error(503, "SlowDown") if len(server.seen) <= 7 else success(request)
    REQUESTS[name](server.open(patience_ms=60_000))
    assert len(server.seen) == 8


def test_patience_ends_and_is_not_spent_on_a_refusal(server):
    server.answer = lambda _: error(403, "AccessDenied")
    outage(REQUESTS["put"], server.open(patience_ms=60_000))
    assert len(server.seen) == 1
    server.answer = lambda _: error(503, "SlowDown")
    assert "SlowDown" in str(outage(REQUESTS["put"], server.open(patience_ms=50)))


def test_a_listing_that_fails_after_its_first_page_does_not_pass_for_complete(server, monkeypatch):
    monkeypatch.setattr("odradek.log.remote.store.s3._PAGE", 1)
    entry = "<Key>pre/fix/a/b</Key><Size>1</Size><LastModified>2024-01-01T00:00:00Z</LastModified>"
    page = f"<ListBucketResult><Contents>{entry}</Contents><NextContinuationToken>t</NextContinuationToken>"
    first = 200, f"{page}</ListBucketResult>".encode()
    server.answer = lambda _: first if len(server.seen) == 1 else error(503, "SlowDown")
    assert "SlowDown" in str(outage(REQUESTS["keys"], server.open()))

    server.seen.clear()
    last = 200, f"<ListBucketResult><Contents>{entry.replace('a/b', 'a/c')}</Contents></ListBucketResult>".encode()
    server.answer = lambda request: (
        first
        if len(server.seen) == 1
        else last
        if "start-after=pre%2Ffix%2Fa%2Fb" in request.path
        else error(503, "SlowDown")
    )
    assert REQUESTS["keys"](server.open(patience_ms=60_000)) == ["a/b", "a/c"]


@pytest.mark.parametrize(
    "answer",
    [
        None,
        (
            200,
            b"<DeleteResult><Error><Key>pre/fix/a/b</Key><Code>SlowDown</Code><Message>.</Message></Error></DeleteResult>",
        ),
    ],
    ids=["connection", "key"],
)
def test_a_command_also_waits_if_a_connection_or_a_single_key_is_refused(server, answer):
    server.answer = lambda request: answer if len(server.seen) <= 7 else success(request)
    REQUESTS["delete"](server.open(patience_ms=60_000))
    assert len(server.seen) == 8


@pytest.mark.parametrize("name", ["put", "create", "replace", "delete"])
@pytest.mark.parametrize("refusal", [error(400, "InvalidArgument"), error(501, "NotImplemented")], ids=["400", "501"])
def test_a_server_that_refuses_the_checksum_header_is_named_and_used_without_it(server, caplog, name, refusal):
    server.answer = lambda request: refusal if "x-amz-checksum-sha256" in request.headers else success(request)
    store = server.open()
    REQUESTS[name](store)
    server.seen.clear()
    REQUESTS[name](store)
    assert (len(server.seen), caplog.text.count("refuses the checksum header")) == (1, 1)


def test_a_server_that_has_taken_the_checksum_header_keeps_getting_it(server):
    store = server.open()
    REQUESTS["put"](store)
    server.answer = lambda _: error(400, "BadDigest")
    outage(REQUESTS["put"], store)
    assert ["x-amz-checksum-sha256" in headers for _, _, headers in server.seen] == [True, True]


@pytest.mark.parametrize("name", ["put", "create", "replace", "delete"])
def test_every_write_has_the_checksum_that_object_lock_requires(server, name):
    def locked(request):
        sums = {"Content-MD5": hashlib.md5, "x-amz-checksum-sha256": hashlib.sha256}
        given = {
            (request.headers[key], base64.b64encode(of(request.body).digest()).decode()) for key, of in sums.items()
        }
        return success(request) if any(one == other for one, other in given) else error(400, "InvalidRequest")

    server.answer = locked
    REQUESTS[name](server.open())
    assert len(server.seen) == 1


class TestTemporaryKeys:
    @pytest.fixture(params=["broker", "command", "spark"])
    def store(self, request, server, tmp_path):
        """Its keys come from a file, which `self.rotate` rewrites. The server accepts only `self.valid`."""
        self.file, names = tmp_path / "keys", ("access.key.id", "secret.access.key", "session.token")
        self.rotate = lambda text: self.file.write_text("".join(f"{name}={text}\n" for name in names))
        self.rotate("first")
        self.valid = {"first"}

        def answer(request):
            token = request.headers["X-Amz-Security-Token"]
            is_valid = token in self.valid and f"Credential={token}/" in request.headers["Authorization"]
            return success(request) if is_valid else error(400, "ExpiredToken")

        server.answer = answer
        providers = {
            "config.providers": "file",
            "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider",
        }
        settings = {SETTING: "s3://bucket/pre/fix", f"{SETTING}.endpoint": server.url, f"{SETTING}.region": "here-1"}
        settings |= {f"{SETTING}.{name}": f"${{file:{self.file}:{name}}}" for name in names}
        if request.param == "broker":
            yield _configured(KafkaConfig({"zookeeper.connect": "127.0.0.1:1", **providers, **settings}))
        elif request.param == "spark":
            yield StoreOptions.parse(settings | {f"kafka.{key}": text for key, text in providers.items()}).open()
        else:
            file = tmp_path / "store.properties"
            file.write_text("".join(f"{key}={text}\n" for key, text in (providers | settings).items()))
            with opened(store_settings(None, file)) as store:
                yield store

    def test_keys_that_the_server_refuses_are_read_again(self, server, store):
        for name in sorted(REQUESTS.keys() - {"get_range"}):
            self.rotate(name)
            self.valid = {name}
            REQUESTS[name](store)
        self.valid, server.seen = set(), []
        assert "ExpiredToken" in str(outage(REQUESTS["put"], store))
        assert len(server.seen) == 1

    def test_new_keys_are_used_before_the_old_ones_expire(self, server, store, monkeypatch, caplog):
        monkeypatch.setattr("odradek.log.remote.store.s3._REREAD_MS", 0)
        self.valid = {"first", "second"}
        for change in (lambda: self.rotate("second"), self.file.unlink, lambda: self.rotate("")):
            change()
            store.put("a/b", b"x")
        assert [headers["X-Amz-Security-Token"] for _, _, headers in server.seen] == ["second"] * 3
        assert "keeps its keys" in caplog.text


@every_request
def test_a_request_without_an_answer_ends(server, send):
    ended = threading.Event()
    server.answer = lambda _: ended.wait() and None
    try:
        assert "timed out" in str(outage(send, server.open({"request.timeout.ms": "50"})))
    finally:
        ended.set()


def test_a_key_that_a_bulk_deletion_refuses_is_an_error(server):
    refusal = "<Error><Key>pre/fix/a/b</Key><Code>AccessDenied</Code><Message>No</Message></Error>"
    server.answer = lambda _: (200, f"<DeleteResult>{refusal}</DeleteResult>".encode())
    assert "AccessDenied" in str(outage(REQUESTS["delete"], server.open()))


def test_a_server_that_does_not_implement_conditional_writes_is_unsuitable(server):
    deleted = (200, b"<DeleteResult><Deleted><Key>pre/fix/probes/0</Key></Deleted></DeleteResult>")
    server.answer = lambda request: error(501, "NotImplemented") if request.command == "PUT" else deleted
    with pytest.raises(UnsuitableStore, match="s3://bucket/pre/fix does not implement them"):
        probe(server.open(), "0")


def test_a_closed_store_sends_nothing(server):
    store = server.open()
    store.close()
    assert "closed" in str(outage(REQUESTS["get"], store))
    assert server.seen == []


def test_the_extra_is_named_if_it_is_missing(server, monkeypatch):
    monkeypatch.setitem(sys.modules, "obstore", None)
    with pytest.raises(ValueError, match=r"pip install '\.\[s3\]' in a clone"):
        server.open()


class TestWithoutAClient:
    """Settings with which a real client would leave this machine."""

    @pytest.fixture(autouse=True)
    def built(self, monkeypatch):
        built = []
        monkeypatch.setattr(obstore.store, "S3Store", lambda bucket, **settings: built.append(settings))
        monkeypatch.delenv("AWS_ACCESS_KEY_ID", raising=False)
        monkeypatch.delenv("AWS_SECRET_ACCESS_KEY", raising=False)
        return built

    @pytest.mark.parametrize(("region", "domain"), [("eu-west-1", "com"), ("cn-north-1", "com.cn")])
    def test_amazon_with_a_role(self, built, region, domain):
        open_store("s3://bucket", {"region": region, "instance.role": "TRUE"})
        [settings] = built
        assert settings["config"]["aws_endpoint_url_s3"] == f"https://s3.{region}.amazonaws.{domain}"
        assert (settings["credential_provider"], settings["client_options"]["allow_http"]) == (None, False)

    def test_keys_in_the_environment_do_not_replace_the_role(self, built, monkeypatch):
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", "other")
        with pytest.raises(ValueError, match="unset them"):
            open_store("s3://bucket", {"region": "eu-west-1", "instance.role": "true"})
        assert built == []

    @pytest.mark.parametrize(
        ("url", "options", "message"),
        [
            ("", {}, "must be s3://BUCKET"),
            ("/HIDDEN", {}, "must be s3://BUCKET"),
            ("gs://HIDDEN", {}, "must be s3://BUCKET"),
            ("file://HIDDEN/path", {}, "must be s3://BUCKET"),
            ("file:HIDDEN", {}, "must be s3://BUCKET"),
            ("file:///a%00b", {}, "must be s3://BUCKET"),
            ("file:///a", {"secret.access.key": "HIDDEN"}, "applies only to an s3:// store"),
            ("file:///a", {"instance.role": "true"}, "instance.role applies only"),
            ("file:///a", {"timeout": "HIDDEN"}, "timeout is not a setting"),
            ("file:///a", {"secret.access.keyHIDDEN": ""}, r"secret.access.key\.\.\. is not a setting"),
            ("file:///a", {"session.token-HIDDEN": "="}, r"session.token\.\.\. is not a setting"),
            ("file:///a", {"request.timeout.ms": "0"}, "must be a number"),
            ("file:///a", {"request.timeout.ms": "HIDDEN"}, "must be a number"),
            ("s3://", KEYS, "must be s3://BUCKET"),
            ("s3://id:HIDDEN@bucket", KEYS, "must not have a user"),
            ("s3://id:HIDDEN/x@bucket", KEYS, "not a valid URL"),
            ("s3://bucket?key=HIDDEN", KEYS, "must not have a user"),
            ("s3://bucket/a/../b", KEYS, "must be s3://BUCKET"),
            ("s3://bucket", KEYS, "region for Amazon S3"),
            ("s3://bucket", {"region": "HIDDEN/x", **KEYS}, "region must be a name"),
            ("s3://bucket", {"endpoint": "HIDDEN", **KEYS}, "endpoint must be http"),
            ("s3://bucket", {"endpoint": "http://HIDDEN host", **KEYS}, "endpoint must be http"),
            ("s3://bucket", {"endpoint": "http://id:HIDDEN@host", **KEYS}, "must not have a user"),
            ("s3://bucket", {"region": "r"}, "keys are not taken from the environment"),
            ("s3://bucket", {"region": "r", "access.key.id": "HIDDEN"}, "needs odradek.remote.store.access"),
            ("s3://bucket", {"region": "r", "instance.role": "HIDDEN"}, "true or false"),
            ("s3://bucket", {"region": "r", "instance.role": "true", **KEYS}, "exclude each other"),
            ("s3://bucket", {"region": "r", "session.token": "HIDDEN\nx", **KEYS}, "printable ASCII"),
        ],
    )
    def test_bad_settings_are_refused_without_their_values(self, built, url, options, message):
        with pytest.raises(ValueError, match=message) as raised:
            open_store(url, options)
        assert "HIDDEN" not in str(raised.value)
        assert (built, raised.value.__context__) == ([], None)


@pytest.mark.parametrize("written", ["1", '"1"'])
def test_the_version_is_sent_without_quotes_only_to_a_server_that_needs_it(server, written):
    """Ceph's gateway compares If-Match with the bare ETag. The other server ignores a condition without quotes."""

    def answer(request):
        given = request.headers["If-Match"]
        is_ignored = given is None or (written.startswith('"') and not given.startswith('"'))
        return (200, b"") if given == written or is_ignored else error(412, "PreconditionFailed")

    server.answer, store = answer, server.open()
    for _ in range(2):
        with pytest.raises(Conflict):
            store.replace("a/b", b"x", '"outdated"')
        store.replace("a/b", b"x", store.get("a/b").version)
    server.seen.clear()
    store.replace("a/b", b"x", '"1"')
    assert [headers["If-Match"] for _, _, headers in server.seen] == [written]

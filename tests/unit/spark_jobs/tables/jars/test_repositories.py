"""Jars from repositories with logins, on servers that the tests start."""

import contextlib
import hashlib
import threading
import traceback
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import quote
from xml.sax.saxutils import escape

import click
import pytest

from odradek.network.http_client import basic_credentials
from odradek.spark_jobs.tables.jars.cache import local_jars
from odradek.spark_jobs.tables.jars.checksums import SHA256

A, B = "org.example:a:1", "org.example:b:2"
PASSWORD = "hush/hush#hush@hush,hush:hush"
LOGIN = basic_credentials("ann", PASSWORD)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        server, login = self.server, self.headers["Authorization"]
        server.logins.append(login)
        if server.raw:
            self.wfile.write(server.raw)
            return
        if login != server.login:
            self.send_response(401, f"not {PASSWORD}")
        elif self.path.startswith("/moved/"):
            self.send_response(302)
            self.send_header("Location", server.moved_to + self.path.removeprefix("/moved"))
        else:
            self.send_response(200 if self.path.rpartition("/")[2] in server.jars else 404)
        self.end_headers()
        self.wfile.write(b"jar")

    def log_message(self, *_):
        pass


@pytest.fixture
def serve(tmp_path, monkeypatch, capsys):
    """Starts repositories. The first stands for Maven Central. Nothing that is printed may have the password."""
    for name in ("ODRADEK_MAVEN_REPOSITORY", "MAVEN_HOME", "M2_HOME"):
        monkeypatch.delenv(name, raising=False)
    for name, value in {"HOME": tmp_path, "ODRADEK_JAR_DIR": tmp_path / "jars", "no_proxy": "*"}.items():
        monkeypatch.setenv(name, str(value))
    for each in (A, B):
        monkeypatch.setitem(SHA256, each, hashlib.sha256(b"jar").hexdigest())
    with contextlib.ExitStack() as stack:

        def start(login=None, jars=("a-1.jar", "b-2.jar"), moved_to="", raw=None):
            server = stack.enter_context(HTTPServer(("127.0.0.1", 0), Handler))
            server.login, server.jars, server.moved_to, server.raw, server.logins = login, jars, moved_to, raw, []
            server.address = f"127.0.0.1:{server.server_port}"
            threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
            stack.callback(server.shutdown)
            return server

        start.central = start()
        monkeypatch.setattr("odradek.spark_jobs.tables.jars.repositories.CENTRAL", f"http://{start.central.address}")
        yield start
    assert "hush" not in "".join(capsys.readouterr())


def download(repositories=""):
    assert [each.read_bytes() for each in local_jars([A, B], repositories)] == [b"jar", b"jar"]


def failure(repositories=""):
    with pytest.raises(click.ClickException) as caught:
        local_jars([A, B], repositories)
    shown = "".join(traceback.format_exception(caught.value))
    assert "hush" not in shown
    assert LOGIN.split()[1] not in shown
    return caught.value.message


def write_settings(file, mirrors, password=PASSWORD, encoding="utf-8"):
    listed = "".join(
        f"<mirror><id>m</id><mirrorOf>{of}</mirrorOf>\n<url> {url} </url></mirror>" for of, url in mirrors.items()
    )
    servers = "<server><id>other</id><username>bob</username><password>x</password></server>"
    servers += f"<server><id>m</id><username>ann</username><password>{escape(password)}</password></server>"
    file.parent.mkdir(exist_ok=True)
    file.write_text(
        f'<?xml version="1.0" encoding="{encoding}"?>\n<settings xmlns="http://maven.apache.org/SETTINGS/1.2.0">'
        f"<servers>{servers}</servers><mirrors>{listed}</mirrors></settings>",
        encoding,
    )


@pytest.mark.parametrize("password", [PASSWORD, quote(PASSWORD, safe="")], ids=["plain", "encoded"])
def test_the_variable_with_a_login(serve, monkeypatch, password):
    monkeypatch.setenv("ODRADEK_MAVEN_REPOSITORY", f"http://ann:{password}@{serve(LOGIN).address}/maven/")
    download()
    assert serve.central.logins == []


def test_a_login_follows_a_redirect_only_to_the_same_server(serve):
    same, storage = serve(LOGIN, jars=["a-1.jar"]), serve()
    other = serve(LOGIN, moved_to=f"http://{storage.address}")
    download(",".join(f"http://ann:{PASSWORD}@{each.address}/moved" for each in (same, other)))
    assert (same.logins, other.logins, storage.logins) == ([LOGIN] * 4, [LOGIN], [None])


def test_the_proxy_of_the_environment_is_used(serve, monkeypatch):
    proxy = serve()
    monkeypatch.setenv("http_proxy", f"http://{proxy.address}")
    monkeypatch.setenv("no_proxy", "")
    download()
    assert (proxy.logins, serve.central.logins) == ([None] * 2, [])


@pytest.mark.parametrize(
    ("server", "reason"),
    [
        ({"login": "another"}, "HTTP 401; check the login"),
        ({"login": LOGIN, "jars": ()}, "HTTP 404"),
        ({"raw": f"{PASSWORD}\r\n".encode()}, "the response is not valid (BadStatusLine)"),
        ({"login": LOGIN, "moved_to": "http://127.0.0.1:hush"}, "the response is not valid (ValueError)"),
        ({"login": LOGIN, "moved_to": "ftp://ann:hush@127.0.0.1:1"}, "it redirects to a less secure URL"),
        (None, "Connection refused"),
    ],
)
def test_a_failure_lists_all_missing_jars_and_no_password(serve, monkeypatch, server, reason):
    started = serve(**server or {})
    if server is None:
        started.shutdown()
        started.server_close()
    monkeypatch.setenv("ODRADEK_MAVEN_REPOSITORY", f"http://ann:{PASSWORD}@{started.address}/moved")
    assert failure().splitlines()[1:5] == [
        "  org/example/a/1/a-1.jar",
        "  org/example/b/2/b-2.jar",
        "Reasons:",
        f"  http://{started.address}/moved: {reason}",
    ]


@pytest.mark.parametrize("url", ["ann:hush@127.0.0.1", "http://ann:hush", "http//ann:hush@127.0.0.1", "http://a:hush@"])
def test_an_invalid_url_is_not_shown(serve, monkeypatch, url):
    monkeypatch.setenv("ODRADEK_MAVEN_REPOSITORY", url)
    assert failure().startswith("ODRADEK_MAVEN_REPOSITORY: expected a URL")


def test_sparks_repositories_come_before_central(serve):
    own = serve(jars=["b-2.jar"])
    download(f"http://{own.address}")
    assert (len(own.logins), len(serve.central.logins)) == (2, 1)


@pytest.mark.parametrize(
    ("mirror_of", "is_used"),
    [("central", 1), ("*", 1), ("external:*", 1), ("a, central", 1), ("*,!central", 0), ("external:http:*", 0)],
)
def test_mavens_mirror_with_its_login(serve, tmp_path, mirror_of, is_used):
    mirror = serve(LOGIN)
    write_settings(tmp_path / ".m2" / "settings.xml", {mirror_of: f"http://{mirror.address}"})
    download()
    assert (mirror.logins, serve.central.logins) == (([LOGIN] * 2, []) if is_used else ([], [None] * 2))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16", "iso-8859-1"])
def test_an_exact_mirror_in_the_global_settings_with_a_variable(serve, tmp_path, monkeypatch, encoding):
    mirror = serve(LOGIN)
    monkeypatch.setenv("MAVEN_HOME", str(tmp_path))
    monkeypatch.setenv("SECRET", PASSWORD)
    mirrors = {"*": f"http://{serve.central.address}", "central": f"http://{mirror.address}"}
    write_settings(tmp_path / "conf" / "settings.xml", mirrors, "${env.SECRET}", encoding)
    download()
    assert mirror.logins == [LOGIN] * 2


def test_unusable_settings_matter_only_for_a_download(serve, tmp_path):
    file = tmp_path / ".m2" / "settings.xml"
    write_settings(file, {"*": f"http://{serve.central.address}"}, "{" + "hush" * 10 + "}")
    assert "the password of the server m is encrypted" in failure()
    file.write_text("<settings><password>hush&hush</password>")
    assert failure().startswith(f"cannot read Maven's settings {file}: not well-formed")
    (tmp_path / "jars").mkdir()
    for name in ("a-1.jar", "b-2.jar"):
        (tmp_path / "jars" / name).write_bytes(b"jar")
    download()

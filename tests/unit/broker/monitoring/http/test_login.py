"""With a password file, other machines get no names without a login."""

import asyncio
import base64
import json

import pytest

from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.monitoring.http.health import Health
from odradek.broker.monitoring.http.login import Login
from odradek.broker.monitoring.http.messages import HttpRequest

REMOTE = "192.0.2.1"


def basic(credentials):
    return f"Basic {base64.b64encode(credentials.encode()).decode()}"


def get(handler, peer, authorization="", path="/health/live"):
    return asyncio.run(handler(HttpRequest.of(path, {"authorization": authorization}, peer=peer)))


@pytest.fixture
def login(tmp_path):
    (tmp_path / "password").write_text("se:cret\n")
    return Login(str(tmp_path / "password"))


@pytest.mark.parametrize(
    ("peer", "authorization", "is_admitted"),
    [
        (REMOTE, basic("anybody:se:cret"), True),
        ("127.0.0.1", "", True),
        ("::ffff:127.0.0.1", "", True),
        (REMOTE, "", False),
        ("", "", False),
        (REMOTE, basic("se:cret"), False),
        (REMOTE, basic("anybody:"), False),
        (REMOTE, "Basic é", False),
        (REMOTE, "Basic x", False),
    ],
)
def test_names_need_the_password_or_loopback(login, peer, authorization, is_admitted):
    live = Health(lambda: "orders-0 hangs").live
    required, checked = (get(guard(live), peer, authorization) for guard in (login.required, login.for_details))
    assert (required.status, checked.status) == (503 if is_admitted else 401, 503)
    assert [b"orders" in each.body for each in (required, checked)] == [is_admitted] * 2
    assert json.loads(checked.body)["status"] == "not live"


def test_without_a_file_nobody_logs_in():
    assert get(Login(None).required(Health().live), REMOTE).status == 200


def test_a_missing_or_empty_file_is_refused(tmp_path):
    (tmp_path / "empty").write_text("\n")
    for name, reason in (("missing", "cannot read"), ("empty", "is empty")):
        with pytest.raises(ConfigError, match=reason):
            Login(str(tmp_path / name))

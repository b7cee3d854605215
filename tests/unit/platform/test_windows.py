"""Branches for Windows that need nothing of it. The others are in `tests/windows/`."""

import pytest

from odradek.dev.cluster import brokers
from odradek.log.files.properties_text import parse_properties
from odradek.network.sasl import kerberos
from odradek.network.sasl.jaas import JaasError


def test_a_backslash_is_literal_only_in_a_path(tmp_path, monkeypatch):
    paths = {"log.dirs": r"C:\new,D:\two", "listener.name.a.ssl.keystore.location": r"\\host\keys"}
    others = {"ssl.principal.mapping.rules": r"RULE:^CN=(\\w+)$/$1/", "ssl.key.password": r"a\\b"}

    def settings(*, is_windows):
        monkeypatch.setattr(brokers, "IS_WINDOWS", is_windows)
        brokers.DevBroker(0, 9092, tmp_path, "127.0.0.1:2181", paths | others)
        return parse_properties((tmp_path / "server.properties").read_text())

    assert settings(is_windows=True) == settings(is_windows=False) | paths


def test_kerberos_is_refused_in_one_line(monkeypatch):
    monkeypatch.setattr(kerberos, "IS_WINDOWS", True)
    with pytest.raises(JaasError, match=r"^Kerberos is not available on Windows; use WSL or the container image$"):
        kerberos.KerberosLogin({})

"""Branches for Windows that need nothing of it. The others are in `tests/windows/`."""

import ast

import pytest

from odradek.dev.cluster import brokers
from odradek.log.files.properties_text import parse_properties
from odradek.network.sasl import kerberos
from odradek.network.sasl.jaas import JaasError
from tests.support.house import PACKAGES, ROOT


def _defined_in(module):
    body = ast.parse((ROOT / "odradek/platform/windows" / f"{module}.py").read_text()).body
    assigned = [name for each in body if isinstance(each, ast.Assign | ast.AnnAssign) for name in ast.walk(each)]
    return {each.name for each in body if isinstance(each, ast.FunctionDef | ast.ClassDef)} | {
        name.id for name in assigned if isinstance(name, ast.Name) and isinstance(name.ctx, ast.Store)
    }


def test_fs_is_used_for_exactly_the_calls_that_windows_has_its_own_version_of():
    """On POSIX `fs` is `os`, so no other test would notice a call on the wrong one."""
    own = {"fs": _defined_in("fs"), "locks": _defined_in("locks")}
    wrong, users = [], 0
    for path in (path for folder in PACKAGES for path in (ROOT / folder).rglob("*.py")):
        if "from odradek.platform.files import" not in (text := path.read_text()):
            continue
        nodes = list(ast.walk(ast.parse(text)))
        imports = [
            each for each in nodes if isinstance(each, ast.ImportFrom) and each.module.endswith("platform.files")
        ]
        taken = own.keys() & {name.name for each in imports for name in each.names}
        users += bool(taken)
        for node in nodes:
            if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name):
                is_missing = node.value.id in taken and node.attr not in own[node.value.id]
                if is_missing or (node.value.id == "os" and "fs" in taken and node.attr in own["fs"]):
                    wrong.append(f"{path.relative_to(ROOT)}: {ast.unparse(node)}")
    assert users
    assert wrong == []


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

"""No entry of `public_interface.txt` disappears."""

import http.client
import pkgutil
import subprocess
import sys

import pytest

from odradek.dev.children.child import free_ports
from tests.installation.interface import TRIED, current, listed
from tests.support.cluster import HOST


@pytest.fixture(scope="module")
def entries():
    return current()


def test_nothing_has_disappeared(entries):
    gone = {entry for entry in listed() - entries if not entry.startswith(TRIED)}
    assert gone == set(), "restore these names, or remove them from public_interface.txt if no release had them"


def test_new_entries_are_listed(entries):
    assert entries - listed() == set(), "run `make generate`"


@pytest.mark.parametrize("name", sorted(listed("import ")))
def test_import(name):
    assert pkgutil.resolve_name(name) is not None


@pytest.mark.parametrize("module", sorted(listed("module ")))
def test_module_runs(module, tmp_path):
    shown = subprocess.check_output([sys.executable, "-m", module, "--help"], cwd=tmp_path, text=True, timeout=120)
    assert shown.lower().startswith("usage: ")


def test_routes_are_served(make_cluster):
    [port] = free_ports(1)
    make_cluster(["odradek"], settings={"odradek.http.port": str(port), "odradek.console.write": "true"})

    def status(route):
        connection = http.client.HTTPConnection(HOST, port, timeout=60)
        try:
            connection.request("GET", route)
            response = connection.getresponse()
            # A topic or group that the query does not name is not found either, but with another code.
            is_unknown = response.status == 404 and (b'"path"' in response.read() or "/api/" not in route)
            return "unknown" if is_unknown else "served"
        finally:
            connection.close()

    assert status("/console/api/no-such-route") == status("/no-such-route") == "unknown"
    assert [route for route in listed("route ") if status(route) != "served"] == []

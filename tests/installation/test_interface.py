"""The public interface is that of `public_interface.txt`, and its programs and routes work."""

import http.client
import subprocess
import sys

import pytest

from odradek.dev.ports import free_ports
from tests.installation.interface import current, listed
from tests.support.cluster import HOST

NO_COMMANDS = {"odradek.spark_jobs.daemon", "odradek.dev.compose"}
"""These have no `--help`. The tests of Spark and of Compose run them."""


def test_the_public_interface_is_the_listed_one():
    """Python names with their members, commands, settings, metrics and Spark options."""
    found, pinned = current(), {entry for entry in listed() if not entry.startswith("route ")}
    assert pinned - found == set(), "restore these, or delete their lines and give the upgrade step in the changelog"
    assert found - pinned == set(), "if these are meant to be public, run `make generate`"


@pytest.mark.parametrize("module", sorted(listed("module ") - NO_COMMANDS))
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

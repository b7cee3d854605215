"""The registry clients of franz-go and kafkajs, unchanged. Go and npm fetch the versions that tests/peers pins."""

import os
import re
import shutil
import subprocess

import pytest

from tests.support.paths import ROOT
from tests.support.prerequisites import require
from tests.support.registry import running_registry

PEERS = ROOT / "tests" / "peers"

pytestmark = pytest.mark.timeout(900)


@pytest.fixture
def url(make_cluster, tmp_path):
    with running_registry(make_cluster(["odradek"]).bootstrap, tmp_path / "registry") as registry:
        yield registry.url


def output(command, directory, url):
    environment = {**os.environ, "REGISTRY_URL": url}
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, timeout=600)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_franz_go(url):
    command = [require("go", "golang"), "test", "-mod=readonly", "-count=1", "-vet=off", "-v", "."]
    assert output(command, PEERS / "registry_go", url).count("--- PASS") == 6


def test_kafkajs(url, tmp_path):
    directory = shutil.copytree(PEERS / "registry_node", tmp_path / "node")
    output([require("npm"), "ci", "--ignore-scripts", "--no-audit"], directory, url)
    report = output([require("node", "nodejs"), "--test", "--test-reporter=tap", "registry.test.js"], directory, url)
    assert re.search(r"^# pass 4$", report, re.MULTILINE), report

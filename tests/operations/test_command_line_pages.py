"""The commands of the pages in docs/command-line do what the pages say."""

import json
import os
import re
import shlex
import subprocess
import sys

import pytest

from tests.support import commands
from tests.support.cluster import python_environment, running_cluster
from tests.support.paths import ROOT
from tests.support.polling import eventually
from tests.support.prerequisites import require

VALUES = "one\ntwo\n3 apples\na pear\none\ntwo\n"
EXPECTED = {
    "Create a topic": "Created topic orders.*",
    "List the brokers": r".*127\.0\.0\.1.*",
    "List the topics": ".*orders\n.*",
    "Describe a topic": ".*orders.*",
    "Produce the lines of a file": "",
    "Produce keys and values": "",
    "Produce with a key and a header": "",
    "Read everything and exit": VALUES,
    "Read the last records": "a pear\none\ntwo\n",
    "Read from an offset": "two\n3 apples\n",
    "Read from a time": VALUES,
    "Format the records": "0 3 one \n.*\n5 3 two via=web\n",
    "Print JSON": '(\\{"topic": "orders", [^\n]*\\}\n){6}',
    "Read topics by pattern": VALUES,
    "Read in a group": "one\ntwo\n3 apples\na pear\n",
    "Show a group's lag": r".*orders +0 +4 +6 +2\b.*",
    "Rewind a group": r".*billing +orders +0 +(4 +)?0\n",
    "Show the end offsets": r".*orders[ :]+0[ :]+6\n",
    "Change a topic's configuration": ".*orders.*",
    "Delete a topic": "Deleted topic orders.*",
}
"""The whole output of each row, as a regular expression."""


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    with running_cluster(["odradek"], tmp_path_factory.mktemp("pages"), f"{zookeeper}/command-line-pages") as running:
        yield running


def test_the_equivalents_of_kcat_and_rpk(cluster, tmp_path, monkeypatch):
    """kcat runs its column on a topic of its own, and must store and print the same."""
    require("kcat")
    monkeypatch.chdir(tmp_path)
    (tmp_path / "lines.txt").write_text("one\ntwo\n")
    (tmp_path / "pairs.txt").write_text("alice:3 apples\nbob:a pear\n")
    twin = cluster.create_topic("twin")

    def ours(line):
        done = commands.run(*shlex.split(line)[1:], "-b", cluster.bootstrap)
        assert done.code == 0, (line, done.err)
        return done.out

    def kcat(line):
        words = shlex.split(line.replace("orders", twin).replace("^ord", "^tw").replace("billing", "other"))
        command = ["kcat", "-b", cluster.bootstrap, *words[1:]]
        return subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stdout

    def records(topic):
        found = map(json.loads, ours(f"odradek consume {topic} -e --json").splitlines())
        return [(each["key"], each["value"], each["headers"]) for each in found]

    page = (ROOT / "docs" / "command-line" / "kcat-and-rpk.md").read_text(encoding="utf-8")
    rows = [[cell.strip(" `") for cell in line.split("|")[1:-1]] for line in page.splitlines() if line.startswith("| ")]
    assert [row[0] for row in rows[1:]] == list(EXPECTED)
    for task, theirs, _, line in rows[1:]:
        printed = ours(line)
        assert re.fullmatch(EXPECTED[task], printed, re.DOTALL), (task, printed)
        printed_by_kcat = kcat(theirs) if theirs else None
        if task.startswith("Produce"):
            assert records("orders") == records(twin) != []
        elif task.startswith(("Read", "Format")):
            assert printed == printed_by_kcat, task
        elif task.startswith("Change"):
            eventually(lambda: "3600000" in ours("odradek topics describe orders"), "the new retention")


def outputs(name, cluster, tmp_path):
    """The lines that each command of a page prints."""
    page = (ROOT / "docs" / "command-line" / name).read_text(encoding="utf-8")
    prelude = f'set -o pipefail; odradek() {{ {shlex.quote(sys.executable)} -m odradek "$@"; }}; '
    environment = {**os.environ, **python_environment(), "ODRADEK_BOOTSTRAP_SERVERS": cluster.bootstrap}
    return [
        subprocess.run(
            ["bash", "-c", prelude + line], cwd=tmp_path, env=environment, stdout=subprocess.PIPE, text=True, check=True
        ).stdout.splitlines()
        for line in re.findall(r"^    (.*)$", page, re.MULTILINE)
    ]


def test_copy(cluster, tmp_path):
    said = [lines[0].split(" from ")[0] for lines in outputs("copy.md", cluster, tmp_path)[-3:]]
    assert said == ["Would copy 3 records", "Copied 3 records", "Copied 1 record"]
    replayed = commands.run("consume", "payments", "-e", "-f", "%k %h\\n", "-b", cluster.bootstrap).out.splitlines()
    assert sorted(replayed) == [f"{key} error=timeout" for key in ("ann", "bob", "bob", "eve")]


def test_files(cluster, tmp_path):
    outputs("files.md", cluster, tmp_path)
    copied = commands.run("consume", "prices-copy", "-e", "--print-key", "-b", cluster.bootstrap).out
    assert copied == '007\t{"id":"007","item":"pear","price":19.9}\n'


def test_produce_and_consume(cluster, tmp_path):
    *_, last, formatted, _, count = outputs("produce-and-consume.md", cluster, tmp_path)
    assert len(last) == 5
    assert [bool(re.fullmatch(r"\d{4}-[\dT:.-]+Z [012]:\d+ \d+", line)) for line in formatted] == [True] * 100
    assert count == ["100"]

"""The examples of the README and of the first pages that it links to do what they say."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from odradek.timer.polling import wait_until
from tests.cluster.test_pytest_plugin import run_pytest
from tests.site.test_start import blocks
from tests.support.cluster import CLOCK, ROOT, Cluster, python_environment

TOUR = ROOT / "docs" / "start" / "command-line.md"


def test_a_cluster_in_a_program(tmp_path: Path) -> None:
    pytest.importorskip("confluent_kafka")
    environment = {**os.environ, **python_environment()}
    command = [sys.executable, "-c", *blocks("install.md", "python")]
    printed = subprocess.check_output(command, stderr=subprocess.STDOUT, timeout=150, cwd=tmp_path, env=environment)
    assert printed == b"b'hello'\n"


def test_a_fixture_in_a_test(tmp_path: Path) -> None:
    example = blocks("pytest.md", "python")[0].partition("@pytest.mark")[0]
    marker = '@pytest.mark.kafka(config={"message.max.bytes": 10})'
    rejected = example.replace("def test_order_is_delivered", f"{marker}\ndef test_rejected")
    source = f"{example}\n{rejected}"
    shown = run_pytest(tmp_path, source, passes=False)
    assert "FAILED test_it.py::test_rejected - AssertionError" in shown
    assert "1 failed, 1 passed" in shown


def test_chaos_explains_the_first_example(tmp_path: Path) -> None:
    pattern = r"```py\n(.*?)```.*?`pytest (.*?)`.*?```text\n(.*?)```"
    source, options, report = re.search(pattern, (ROOT / "README.md").read_text(), re.DOTALL).groups()
    (tmp_path / "test_orders.py").write_text(source)
    command, environment = [sys.executable, "-m", "pytest", *options.split()], {**os.environ, **python_environment()}
    shown = subprocess.run(command, capture_output=True, text=True, cwd=tmp_path, env=environment).stdout
    assert re.search(re.escape(report).replace(re.escape("..."), ".+"), shown), shown


def test_the_tour(make_cluster: Callable[..., Cluster], tmp_path: Path) -> None:
    cluster = make_cluster(["odradek"] * 3)
    readme = TOUR.read_text()
    environment = {
        **os.environ,
        **python_environment(),
        "ODRADEK_BOOTSTRAP_SERVERS": cluster.bootstrap,
        # The disk of a machine that tests run on says nothing about the page.
        "ODRADEK_DISK_WARNING": "101",
        "ODRADEK_DISK_CRITICAL": "101",
    }
    output = shell(readme.partition("From the shell:\n")[2].partition("## Operate the cluster")[0], environment)
    assert "Created topic orders." in output
    assert "alice\t3 apples" in output
    assert "bob\ta pear" in output
    assert "PartitionCount: 6" in output
    assert "tour" in output
    # What operators have; the broker that is drained is one of four, on docs/operations/growing-and-shrinking.md.
    block = readme.partition("## Operate the cluster")[2].partition("## One broker by itself")[0]
    operators = re.sub(r"^    odradek brokers decommission 3 .*\n", "", block, flags=re.MULTILINE)
    assert operators != block
    before, verify, after = re.split(r"^(    odradek reassign verify .*\n)", operators, flags=re.MULTILINE)
    shell(before.replace("plan.json", str(tmp_path / "plan.json")), environment)
    again = verify.replace("plan.json", str(tmp_path / "plan.json"))
    assert wait_until(lambda: not run(again, environment).returncode, CLOCK, 60_000)
    shell(after, environment)


def shell(text: str, environment: dict[str, str]) -> str:
    """What the indented lines print, one after the other."""
    output = ""
    for line in text.split("\n"):
        if line.startswith("    "):
            done = run(line, environment)
            assert done.returncode == 0, (line, done.stdout, done.stderr)
            output += done.stdout
    return output


def run(line: str, environment: dict[str, str]) -> subprocess.CompletedProcess[str]:
    odradek = f"{shlex.quote(sys.executable)} -m odradek"
    # What is made shows on every broker a moment later.
    command = re.sub(r"(^|\| )odradek ", lambda match: f"{match[1]}{odradek} ", line.strip())
    return subprocess.run(
        command, shell=True, capture_output=True, text=True, timeout=120, check=False, cwd=ROOT, env=environment
    )

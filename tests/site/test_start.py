"""The beginner's pages do what they say."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

from odradek import Cluster
from odradek.dev.ports import free_ports
from odradek.platform.children.child import ManagedProcess
from tests.cluster.test_pytest_plugin import run_pytest
from tests.spark.unactivated import run_unactivated
from tests.support.cluster import ROOT, python_environment
from tests.support.polling import eventually

START = ROOT / "docs" / "start"
ADDRESS = "127.0.0.1:9092"


def blocks(page: str, language: str) -> list[str]:
    """Code of a page."""
    return re.findall(rf"```{language}\n(.*?)```", (START / page).read_text(encoding="utf-8"), re.DOTALL)


def run(words: list[str], directory: Path, shell_line: str = "", **variables: str) -> str:
    """What a program prints, or a line of a shell in which `odradek` is ours."""
    environment = {**os.environ, **python_environment(), **variables}
    tool = f'odradek() {{ "{sys.executable}" -m odradek "$@"; }}; '
    done = subprocess.run(
        ["bash", "-e", "-o", "pipefail", "-c", tool + shell_line] if shell_line else words,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=240,
        check=False,
        cwd=directory,
        env=environment,
    )
    assert done.returncode == 0, done.stdout
    return done.stdout


def test_python(tmp_path: Path) -> None:
    [program] = blocks("python.md", "python")
    shown = run([sys.executable, "-c", program], tmp_path)
    assert "Read 9 orders after a broker failure" in shown


def test_pytest(tmp_path: Path) -> None:
    assert "5 passed" in run_pytest(tmp_path, "".join(blocks("pytest.md", "python")))


def test_asyncio(tmp_path):
    assert "2 passed" in run_pytest(tmp_path, *blocks("asyncio.md", "python"))


def test_switching(tmp_path):
    port, registry_port = map(str, free_ports(2))
    containers, compose, fixtures, unit = blocks("switching.md", "python")
    users = f"""
def test_fixed_port(broker):
    assert broker.bootstrap_servers == "127.0.0.1:{port}"

@pytest.mark.parametrize("turn", range(2))
def test_fixtures(kafka, kafka_consumer, turn):
    kafka.produce("orders", str(turn))
    assert next(kafka_consumer).value == b"%d" % turn
"""
    assert "6 passed" in run_pytest(tmp_path, containers + compose.replace("9092", port) + fixtures + unit + users)
    lines = re.findall(r"^    (odradek .*)", (START / "switching.md").read_text(), re.MULTILINE)
    start, stop = (each.replace("8081", registry_port) for each in lines)
    own = {"XDG_STATE_HOME": str(tmp_path), "XDG_CONFIG_HOME": str(tmp_path)}
    try:
        assert f"schema.registry.url=http://127.0.0.1:{registry_port}" in run([], tmp_path, f"{start} --port 0", **own)
    finally:
        run([], tmp_path, stop, **own)


def test_switching_names_the_lowest_protobuf():
    lowest = re.search(r"needs protobuf (\S+) or later", (START / "switching.md").read_text())[1]
    assert f'"protobuf>={lowest}"' in (ROOT / "pyproject.toml").read_text()


def test_chaos(tmp_path):
    [source, _], [report, _] = blocks("chaos.md", "python"), blocks("chaos.md", "text")
    (tmp_path / "test_orders.py").write_text(source)
    correct = source.replace("(kafka.client_config)", '(kafka.client_config | {"enable.idempotence": True})')
    (tmp_path / "test_correct.py").write_text(correct)
    shown = run([], tmp_path, f"! {sys.executable} -m {blocks('chaos.md', 'sh')[0]}")
    assert re.search(re.escape(report).replace(re.escape("..."), ".+"), shown), shown
    assert "FAILED test_correct.py" not in shown


def test_schemas(tmp_path):
    start, *steps, stop = blocks("schemas.md", "sh")
    own = {"XDG_STATE_HOME": str(tmp_path), "XDG_CONFIG_HOME": str(tmp_path)}
    try:
        assert "schema registry: http://" in run([], tmp_path, f"{start.splitlines()[-1]} --port 0", **own)
        shown = run([], tmp_path, "".join(steps), **own)
    finally:
        run([], tmp_path, stop, **own)
    for printed in blocks("schemas.md", "text"):
        assert set(printed.splitlines()) <= set(shown.splitlines()), shown
    [source] = blocks("schemas.md", "python")
    assert "1 passed" in run_pytest(tmp_path, source)


def test_spark(tmp_path: Path) -> None:
    pytest.importorskip("pyspark")
    [program] = blocks("spark.md", "python")
    commands = blocks("spark.md", "sh")[1]
    with Cluster(brokers=3, data_dir=tmp_path / "data") as cluster:
        variables = {"ODRADEK_BOOTSTRAP_SERVERS": cluster.bootstrap_servers}
        for line in commands.splitlines():
            run([], tmp_path, line, **variables)
        shown = run_unactivated(program.replace(ADDRESS, cluster.bootstrap_servers), tmp_path)
        counts = list(map(int, re.findall(r"^\|\s*\d+\|\s*(\d+)\|", shown, re.MULTILINE)))
        assert (len(counts), sum(counts)) == (3, 1000), shown


def test_the_readme_reads_a_greeting_with_spark(tmp_path):
    [program] = blocks("../../README.md", "python")
    commands = re.findall(r"^    (.*odradek .* greetings.*)$", (ROOT / "README.md").read_text(), re.MULTILINE)
    with Cluster(brokers=3, data_dir=tmp_path / "data") as cluster:
        script = re.sub(r"docker compose exec .*?broker-0 ", "", "\n".join(commands))  # tests/docker has containers
        assert "hello" in run([], tmp_path, script, ODRADEK_BOOTSTRAP_SERVERS=cluster.bootstrap_servers).splitlines()
        program = program.replace(ADDRESS, cluster.bootstrap_servers)
        assert "|hello|" in run_unactivated(program, tmp_path)


def test_the_readme_uses_a_topic_as_a_data_frame(tmp_path):
    program = re.search(r"^    import odradek, polars.*?\n\n", (ROOT / "README.md").read_text(), re.M | re.S)[0]
    (tmp_path / "frames.py").write_text(textwrap.dedent(program))
    with Cluster() as cluster:
        script = "odradek topics create orders\npython frames.py"
        assert run([], tmp_path, script, ODRADEK_BOOTSTRAP_SERVERS=cluster.bootstrap_servers).split()[-1] == "100.0"
    assert (tmp_path / "orders.parquet").read_bytes().startswith(b"PAR1")


def test_the_work_queue(tmp_path):
    [commands], [program] = blocks("work-queue.md", "sh"), blocks("work-queue.md", "python")
    with Cluster(brokers=3) as cluster:
        variables = {"ODRADEK_BOOTSTRAP_SERVERS": cluster.bootstrap_servers}
        run([], tmp_path, commands, **variables)
        command = [sys.executable, "-c", program.replace(ADDRESS, cluster.bootstrap_servers)]
        worker = ManagedProcess("worker", command, tmp_path / "worker.log")
        try:
            eventually(lambda: {"16", "25"} <= set(worker.log_tail().split()), worker.log_tail)
            eventually(
                lambda: run([], tmp_path, "odradek consume dlq.jobs --from-beginning -e", **variables).startswith(
                    "six\n"
                )
            )
        finally:
            worker.kill()


DATABASE_AWAY = """
import builtins, time
def print(*values, back_at=[], **options):
    back_at.append(time.monotonic() + 5)
    if time.monotonic() < back_at[0]:
        raise ConnectionRefusedError
    builtins.print(*values, **options)
"""


def test_the_work_queue_outlasts_an_outage_of_five_seconds(tmp_path):
    [commands], [program] = blocks("work-queue.md", "sh"), blocks("work-queue.md", "python")
    with Cluster() as cluster:
        variables = {"ODRADEK_BOOTSTRAP_SERVERS": cluster.bootstrap_servers}
        run([], tmp_path, f"{commands}\nseq 100 149 | odradek produce jobs", **variables)
        command = [sys.executable, "-c", DATABASE_AWAY + program.replace(ADDRESS, cluster.bootstrap_servers)]
        worker = ManagedProcess("worker", command, tmp_path / "worker.log")
        try:
            squares = {str(number**2) for number in (4, 5, *range(100, 150))}
            eventually(lambda: squares <= set(worker.log_file.read_text().split()), worker.log_tail, 60)
        finally:
            worker.kill()

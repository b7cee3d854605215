"""`groups reset-offsets --export` and `--from-file`, also beside Kafka's own tool."""

from __future__ import annotations

import csv
import io
import os
import pty
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from odradek.cli.admin.group_offsets_csv import offsets_of_file, read_csv, to_csv
from odradek.log.topic_partition import TopicPartition
from tests.clients.group_harness import Members, group_name, produce
from tests.clients.offsets import committed_offsets, wait_committed
from tests.clients.test_java_tools import run_group_tool
from tests.support.cluster import ROOT, Cluster
from tests.support.commands import Done, run


@pytest.fixture
def topic(cluster: Cluster, create_topic: Callable[..., str]) -> str:
    """Two partitions with ten records each."""
    name = create_topic(2)
    produce(cluster, name, 20, 2)
    return name


def reset(cluster: Cluster, *arguments: str, text: str | None = None) -> Done:
    file = [] if text is None else ["--from-file", "-"]
    return run("groups", "reset-offsets", *arguments, *file, "-b", cluster.bootstrap, stdin=(text or "").encode())


def test_offsets_are_copied_from_an_active_group(cluster: Cluster, members: Members, topic: str) -> None:
    group, copy = group_name(), group_name()
    members.add("confluent", group, topic)
    wait_committed(cluster, group, topic, 2, 10)
    exported = reset(cluster, group, "--export")
    assert exported == (0, f"{topic},0,10\n{topic},1,10\n", "")
    assert "Nothing was changed" in reset(cluster, copy, text=exported.out).err
    refused = reset(cluster, "--execute", text=f"{copy},{topic},0,1\n{group},{topic},0,1\n")
    assert (refused.code, "stop its consumers before you reset its offsets" in refused.err) == (1, True)
    assert committed_offsets(cluster, copy) == {}
    assert reset(cluster, copy, "--topic", f"{topic}:1", "--execute", text=exported.out).code == 0
    assert committed_offsets(cluster, copy) == {(topic, 1): 10}


def test_an_offset_outside_the_log_moves_to_its_end(cluster: Cluster, topic: str) -> None:
    group = group_name()
    done = reset(cluster, group, "--execute", "--json", text=f"{topic},0,99\n")
    assert done.err == f"odradek: warning: group {group}: offset 99 is outside the log of {topic}-0; using 10\n"
    assert committed_offsets(cluster, group) == {(topic, 0): 10}
    assert f"{group},{topic},0,10\n" in reset(cluster, "--all-groups", "--export").out


@pytest.mark.parametrize(
    ("text", "code", "message"),
    [
        ("", 2, "no offsets found"),
        ("untouched,{t},0,1\n,{t},1,1\n", 2, "line 2 has no group"),
        ("{t},0\n", 2, "line 1 is not TOPIC,PARTITION,OFFSET"),
        ("{t},0,1\n\ng,{t},1,1\n", 2, "line 3 has 4 columns, but the first row has 3"),
        ("{t},0,1\n{t},1,-1\n", 2, "line 2: the offset '-1' is not"),
        ("{t},0,1\n{t},0,2\n", 2, "line 2 gives {t}-0 a second, different offset"),
        ('{t},0,1\n"{t},1,1\n', 2, "line 2 is not CSV"),
        ("other,{t},0,1\n", 2, "has no offsets for group untouched; it has offsets for other"),
        ("{t},0,1\n{t},2,1\n", 1, "has no partition 2"),
    ],
)
def test_a_bad_file_changes_nothing(cluster: Cluster, topic: str, text: str, code: int, message: str) -> None:
    done = reset(cluster, "untouched", "--execute", text=text.format(t=topic))
    assert (done.code, message.format(t=topic) in done.err) == (code, True), done.err
    assert committed_offsets(cluster, "untouched") == {}


@pytest.mark.parametrize(
    "data",
    [
        b"\xef\xbb\xbfg,t,0,5\r\ng,t,1,6\r\n\r\n",
        b' "g" , "t" ,0 , 5 \n,,,\n g,t,"1",6',
        b"Group;Topic;Partition;Offset\ng;t;0;5\ng;t;1;6\n",
        b"topic,partition,offset,group\nt,0,5,g\nt,1,6,g\n",
        "g\tt\t0\t5\ng\tt\t1\t6\n".encode("utf-16"),
    ],
)
def test_files_from_editors_and_spreadsheets(tmp_path: Path, data: bytes) -> None:
    (tmp_path / "offsets.csv").write_bytes(data)
    assert read_csv(str(tmp_path / "offsets.csv")) == {"g": {TopicPartition("t", 0): 5, TopicPartition("t", 1): 6}}


def test_any_group_name_survives(tmp_path: Path) -> None:
    groups = {
        name: {TopicPartition("t", 0): 1} for name in (" a ", 'say "x" , y', "two \n lines", "é;", "\x1b[31m", "")
    }
    (tmp_path / "offsets.csv").write_bytes(to_csv(groups, with_group=True).encode())
    assert read_csv(str(tmp_path / "offsets.csv")) == groups


def test_a_terminal_gets_escapes_and_a_file_the_name(cluster: Cluster, topic: str) -> None:
    group = "red\x1b[31m"
    assert reset(cluster, group, "--execute", text=f"{topic},0,1\n").code == 0
    assert reset(cluster, group, group, "--export").out == f'"{group}",{topic},0,1\n'
    ours, theirs = pty.openpty()
    try:
        command = [sys.executable, "-m", "odradek", "groups", "reset-offsets", group, group, "--export"]
        subprocess.run([*command, "-b", cluster.bootstrap], stdout=theirs, cwd=ROOT, check=True, timeout=60)
        assert os.read(ours, 4096).startswith(b'"red\\x1b[31m",')
    finally:
        os.close(ours)
        os.close(theirs)


@pytest.mark.system
@pytest.mark.parametrize("count", [1, 2], ids=["three-columns", "four-columns"])
def test_kafkas_tool_reads_our_file_and_we_read_its(cluster: Cluster, topic: str, tmp_path: Path, count: int) -> None:
    groups = [group_name(), f'{group_name()}, the "other" '][:count]

    def tool(*arguments: str) -> str:
        named = [word for group in groups for word in ("--group", group)]
        return run_group_tool(cluster, "--reset-offsets", *named, *arguments)

    def offsets() -> list[dict[tuple[str, int], int]]:
        return [committed_offsets(cluster, group) for group in groups]

    file = tmp_path / "offsets.csv"
    file.write_text(reset(cluster, *groups, "--topic", topic, "--to-offset", "3", "--export").out)
    tool("--from-file", str(file), "--execute")
    assert offsets() == [{(topic, 0): 3, (topic, 1): 3}] * count
    file.write_text(tool("--topic", topic, "--to-offset", "7", "--export", "--dry-run"))
    done = reset(cluster, *groups, "--from-file", str(file), "--execute")
    assert done.code == 0, (done.err, file.read_text())
    assert offsets() == [{(topic, 0): 7, (topic, 1): 7}] * count


FORMULAS = ['=HYPERLINK("x")', "+1", "-1", "@a", "\t=1", " =1", "\uff1d1", "'=1", "''-1"]


def test_no_field_is_a_formula_and_each_name_is_read_back(tmp_path: Path) -> None:
    groups = {name: {TopicPartition("-a1", 0): 1} for name in [*FORMULAS, "'quoted", "a=1"]}
    text = to_csv(groups, with_group=True)
    assert [row[:2] for row in csv.reader(io.StringIO(text))] == [
        [f"'{name}" if name in FORMULAS else name, "'-a1"] for name in groups
    ]
    (tmp_path / "offsets.csv").write_bytes(text.encode())
    assert read_csv(str(tmp_path / "offsets.csv")) == groups


def test_the_import_reports_each_name_whose_apostrophe_it_removes(tmp_path: Path, capsys) -> None:
    (tmp_path / "offsets.csv").write_text("'=x,t,0,1\n'=x,t,1,1\n'plain,'-t,0,1\n=y,t,0,1\n")
    assert list(offsets_of_file(str(tmp_path / "offsets.csv"), [])) == ["=x", "'plain", "=y"]
    (warning,) = capsys.readouterr().err.splitlines()
    assert "the group '=x is read as =x" in warning


def test_the_export_reports_names_that_a_tool_cannot_import(cluster: Cluster, topic: str) -> None:
    formula, broken = FORMULAS[0], "two\rlines"
    for group in (formula, broken):
        assert reset(cluster, group, "--execute", text=f"{topic},0,1\n").code == 0
    assert reset(cluster, formula, "--export") == (0, f"{topic},0,1\n", "")
    exported = reset(cluster, formula, broken, "--export")
    first, second = exported.err.splitlines()
    assert "kafka-consumer-groups would take it as part of the name" in first
    assert "--from-file cannot read back" in second
    assert reset(cluster, formula, "--execute", text=exported.out.replace(",0,1\n", ",0,7\n")).code == 0
    assert committed_offsets(cluster, formula) == {(topic, 0): 7}

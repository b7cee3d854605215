"""`make test-changed` finds the tests of a change, and fails if they do."""

import subprocess

import click
import pytest
from click.testing import CliRunner

from tests import changed, long
from tests.support.paths import ROOT
from tests.support.prerequisites import require


def test_the_table_names_folders_and_tests_that_exist():
    for start, patterns in changed.COVERED_BY.items():
        assert (ROOT / start).exists(), start
        assert [each for each in patterns.split() if not any(ROOT.glob(f"tests/{each}"))] == []


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("timer/gone.py", {"default": ["tests/simulation", "tests/unit/test_house.py", "tests/unit/timer"]}),
        ("odradek/registry/gone.py", {"default": ["tests/unit/test_house.py"], "system": ["tests/registry"]}),
        ("pyproject.toml", {"default": ["tests"]}),
        ("tests/support/wire.py", {"default": ["tests"]}),
        ("tests/unit/log/harness.py", {"default": ["tests/unit/log"], "system": ["tests/unit/log"]}),
        ("tests/differential/recorded/8.jsonl", {"system": ["tests/differential"]}),
        ("tests/unit/timer/gone/test_data.txt", {"default": ["tests/unit/timer"]}),
        ("tests/unit/tooling/test_tiers.py", {"default": ["tests/unit/tooling/test_tiers.py"]}),
        ("tests/unit/test_gone.py", {}),
        ("tests/docker/stack.py", {"long": ["tests/docker"]}),
    ],
)
def test_a_file_selects_its_tests(name, expected):
    assert changed.runs([name]) == expected


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("network/tls/stores.py", "tests/unit/network"),
        ("broker/console/gone.py", "tests/unit/broker/console"),
        ("tests/simulation/test_planted.py", "tests/simulation/test_planted.py"),
        ("README.md", "tests/cluster/test_readme.py"),
        ("CONTRIBUTING.md", "tests/site"),
        ("odradek/pytest_plugin/gone.py", "tests/cluster/test_chaos_options.py"),
        ("odradek/cli/main.py", "tests/installation/test_interface.py"),
        ("broker/config/keys/topic.py", "tests/installation/test_interface.py"),
        ("network/protocol/api.py", "tests/unit/broker"),
        ("odradek/copying/copier/cluster_target.py", "tests/own_client/test_cluster_target.py"),
        ("odradek/cluster_file/export.py", "tests/cluster/test_migrate.py"),
    ],
)
def test_a_file_selects_its_own_tests_of_ci(name, expected):
    assert expected in changed.runs([name])["system"]


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("odradek/copying/copier/rounds.py", "tests/unit/copying/test_copier.py"),
        ("odradek/copying/backup/files_target.py", "tests/unit/copying/test_backup_files.py"),
        ("odradek/cluster_file/reading.py", "tests/unit/cluster_file/test_files.py"),
        ("log/records/batch.py", "tests/unit/log"),
    ],
)
def test_a_module_selects_the_tests_that_import_it_once(name, expected):
    paths = changed.runs([name])["default"]
    assert [each for each in paths if each.startswith(expected)] == [expected]


def test_a_change_of_the_log_selects_the_contract_tests():
    assert "tests/contract" in changed.runs(["log/config.py"])["default"]


def test_the_table_of_long_suites_has_every_suite_and_only_paths_that_exist():
    assert set(" ".join(changed.LONG_SUITES.values()).split()) == set(long.SUITES)
    assert [start for start in " ".join(changed.LONG_SUITES).split() if not (ROOT / start).exists()] == []


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("controller/zk/gone.py", "generated cluster mixed zookeeper campaign simulation"),
        ("odradek/pytest_plugin/gone.py", "cluster installation"),
        ("tests/cluster/test_tls_mixed.py", "mixed"),
        ("tests/docker/migration.py", "docker migration"),
        ("tests/unit/tooling/test_tiers.py", ""),
    ],
)
def test_the_long_suites_of_a_change_are_named(monkeypatch, name, expected):
    monkeypatch.setattr(changed, "changed_files", lambda since: [name])
    shown = CliRunner().invoke(changed.main, ["HEAD", "--", "true"], catch_exceptions=False).output
    assert set(shown.partition("make test-long SUITE=")[2].strip("'\n").split()) == set(expected.split())


@pytest.mark.parametrize(("command", "code"), [("true", 0), ("false", 1)])
def test_the_result_is_that_of_the_tests(monkeypatch, command, code):
    monkeypatch.setattr(changed, "changed_files", lambda since: ["timer/clock.py"])
    assert CliRunner().invoke(changed.main, ["HEAD", "--", command]).exit_code == code


def test_git_lists_committed_renamed_and_new_files(tmp_path):
    require("git")
    script = """
        commit() { git add .; git -c user.name=a -c user.email=a@localhost -c commit.gpgsign=false commit -qm step; }
        git init -q; echo 1 >same; echo 2 >old; echo 3 >edited; commit
        mv old new; commit
        echo 4 >edited; echo 5 >'with space'
    """
    subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True)
    assert changed.changed_files("HEAD~", tmp_path) == {"old", "new", "edited", "with space"}
    with pytest.raises(click.ClickException, match="since 'nowhere'"):
        changed.changed_files("nowhere", tmp_path)

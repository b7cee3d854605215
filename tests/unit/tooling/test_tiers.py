"""The tiers lose no test, and the long tier reports every suite."""

from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from tests import long, tiers
from tests.support.minutes import BUDGETS, table
from tests.support.paths import ROOT
from tests.support.releases import RELEASES

TESTS = ROOT / "tests"
ENTRIES = [entry for entries in tiers.LISTED.values() for entry in entries]


def test_the_tables_name_tests_that_exist():
    for entry in [
        *ENTRIES,
        *tiers.ON_BOTH_BROKERS,
        *tiers._PORTABLE,
        *tiers._NOT_PORTABLE,
        *tiers.SUITE_BY_FILE,
        *tiers.SHARING_FIXTURES,
    ]:
        path, _, test = entry.partition("::")
        assert path.endswith("/") or f"def {test.partition('[')[0]}" in (TESTS / path).read_text(), entry


def test_an_entry_for_a_case_that_is_gone_is_found():
    entry = next(entry for entry in ENTRIES if "[" in entry)
    path, _, name = entry.partition("::")
    assert entry not in tiers.unmatched(path, [name])
    assert entry in tiers.unmatched(path, [name.replace("[", "[odradek-")])


@pytest.mark.parametrize(
    ("path", "own", "expected"),
    [
        ("unit/timer/test_timer.py", [], True),
        ("unit/log/cleaner/test_cleaner_process.py", [], True),
        ("cluster/test_controller.py", [], True),
        ("cluster/test_controller.py", ["system"], False),
        ("cluster/test_controller.py", ["long"], False),
        ("console/test_dev_console.py", [], False),
        ("site/test_start.py", [], False),
    ],
)
def test_the_macos_suite_takes_portable_tests_of_every_tier(path, own, expected):
    markers = set(own)
    item = SimpleNamespace(
        name="test_any", fixturenames=[], add_marker=markers.add, get_closest_marker=markers.__contains__
    )
    tiers.mark(item, path)
    assert ("portable" in markers) == expected


def test_no_entry_has_two_tiers():
    assert len(set(ENTRIES)) == len(ENTRIES)


def test_ci_upgrades_from_the_previous_release():
    assert {release for release in RELEASES for entry in ENTRIES if release in entry} == {RELEASES[-1]}


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("unit/timer/test_timer.py", "default"),
        ("cluster/", "default"),
        ("cluster/test_upgrade.py", "system"),
        ("docker/", "long"),
    ],
)
def test_a_path_is_collected_for_the_tier_of_its_quickest_test(path, expected):
    assert tiers.lowest_tier(path) == expected


def test_every_suite_of_the_long_entries_has_a_budget():
    assert {tiers.suite_of(entry.partition("::")[0]) for entry in tiers.LISTED[tiers.LONG]} <= set(long.SUITES)


def test_files_that_pytest_does_not_find_run_in_a_suite():
    with_tests = {path for path in TESTS.rglob("*.py") if "\ndef test_" in path.read_text(encoding="utf-8")}
    hidden = {path.relative_to(ROOT).as_posix() for path in with_tests if not path.name.startswith("test_")}
    named = {argument for _, arguments in long.SPECIAL.values() for argument in arguments}
    assert hidden - named == {"tests/dependencies/smoke.py"}
    assert long.SPECIAL.keys() <= set(long.SUITES)


def test_a_failed_suite_does_not_stop_the_others(monkeypatch):
    monkeypatch.setattr(long, "passes", lambda suite, workers: suite != "mixed")
    result = CliRunner().invoke(long.main, ["mixed", "spark"])
    rows = [line.split() for line in result.output.splitlines() if line.startswith("long ")]
    assert [(row[1], row[-1]) for row in rows] == [("mixed", "FAILED"), ("spark", "passed")]
    assert result.exit_code == 1


def test_an_overrun_is_reported():
    budget = BUDGETS["default"]["unit"]
    assert table({("default", "unit"): budget + 1})[1].endswith("over budget")
    assert not table({("default", "unit"): budget})[1].endswith("over budget")

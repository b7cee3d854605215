"""Generated histories pass their own checks, and the comparison tells trees apart only if their decisions differ."""

import re
import shutil

import pytest

from tests import sized
from tests.simulation.commands import simulate
from tests.simulation.starts.comparison import differences
from tests.support.paths import ROOT


def test_a_few_histories_pass():
    count = sized.count(4)
    assert simulate(__package__, 0, count).startswith(f"{count} of {count} seeds pass")


@pytest.mark.system
@pytest.mark.long
def test_many_histories_pass_and_reach_every_kind_of_start():
    reached = set(re.findall(r", ([\w ]+): [1-9]", simulate(__package__, 4, 40)))
    assert {"passed", "unexplained", "set aside", "tiered", "compacted", "truncate", "upgrade"} <= reached


@pytest.mark.system
@pytest.mark.long
def test_the_comparison_finds_a_tree_that_deletes_returned_files(tmp_path):
    for name in ("broker", "controller", "log", "network", "odradek", "tests", "timer"):
        shutil.copytree(ROOT / name, tmp_path / name, symlinks=True)
    seeds = 8, 4  # In one of these histories, files return to a log.
    assert list(differences(tmp_path, *seeds)) == []
    with (tmp_path / "log/deletion/returned.py").open("a") as module:
        module.write("def _set_aside(log, offsets): return False\n")
    assert ".salvaged" in "".join(differences(tmp_path, *seeds))

"""Runs the same histories on this tree and on a commit, and prints the first difference of each seed.

Both must serve the same offsets, keep and set aside the same files, and store the same starts, after every step. A
change of timing shows as a difference too, so compare a change with its parent.
"""

import argparse
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from itertools import zip_longest
from pathlib import Path

from tests.simulation.starts.histories import OBSERVED
from tests.support.paths import ROOT
from tests.support.releases import source_of


def with_histories(tree):
    """Gives another tree this one's histories, and its compiled loops, which it uses if it has their sources."""
    for path in (*Path(__file__).parent.glob("*.py"), *ROOT.glob("odradek/platform/loops*")):
        (target := tree / path.relative_to(ROOT)).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, target)
    return tree


def observations(tree, first, count):
    """The observed lines of each seed, whether it passes its own checks or not."""
    command = [sys.executable, "-m", __package__, str(first), str(count), "--trace"]
    done = subprocess.run(command, cwd=tree, capture_output=True, text=True)
    seeds = done.stdout.split(f"{OBSERVED}seed ")[1:]
    assert len(seeds) == count, done.stderr
    return [[line for line in each.splitlines() if OBSERVED in line] for each in seeds]


def differences(tree, first, count):
    with ThreadPoolExecutor() as pool:
        sides = pool.map(lambda each: observations(each, first, count), (ROOT, tree))
    for seed, lines in enumerate(zip(*sides, strict=True), first):
        if differing := [pair for pair in zip_longest(*lines) if pair[0] != pair[1]]:
            yield "seed {} differs:\n here {}\nthere {}".format(seed, *differing[0])


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog=f"python -m {__spec__.name}", description=__doc__)
    parser.add_argument("commit")
    parser.add_argument("first", type=int)
    parser.add_argument("count", type=int)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        found = list(differences(with_histories(source_of(options.commit, Path(name))), options.first, options.count))
    print(*found, f"{options.count - len(found)} of {options.count} histories are the same", sep="\n")
    sys.exit(bool(found))

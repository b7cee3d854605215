"""The generated test of damage: each round spoils a drawn file of one replica, and checks every reader and replica.

python -m tests.simulation.real.drawn_damage SEED [COUNT]
"""

from __future__ import annotations

import argparse
import os
import re
import sys
import tempfile
from collections import Counter
from pathlib import Path

from tests.simulation.invariants import InvariantBroken
from tests.simulation.real.crash_points import crash_in
from tests.simulation.real.ledger import BROKERS, EVENTS, OFFSETS, TABLE, TRANSACTIONS, ledger
from tests.support.spoiling import HARMS, spoiled

ROUNDS = 3
_IDENTITY = "meta.properties", ".lock"
"""Without its identity a broker does not start, which is right: the disk may be another broker's."""


def play(seed, directory, note=lambda line: None):
    """Returns how often each kind of file has met each harm. Raises `InvariantBroken`."""
    done = Counter()
    with ledger(seed, directory) as site:
        site.checks_crcs = False
        site.begin()
        site.write(6)
        older = _contents(site)
        site.write(6)
        site.compact()
        for _ in range(ROUNDS):
            earlier = _contents(site)
            site.write(site.rng.randint(1, 2))
            site.cluster.runtime.run_for(2_500)
            number, kind, harm = _spoil(site, older, note)
            done[kind, harm] += 1
            older = site.rng.choice((older, earlier))
            site.check_all([number])
            site.elect_preferred()  # the repaired replica leads, and coordinates
            site.check_offsets()
        site.write(1)
        site.compact()
        for number in BROKERS:
            site.check_reads(number)
    return done


def _contents(site):
    return {path: path.read_bytes() for path in site.cluster.directory.rglob("*") if path.is_file()}


def _spoil(site, older, note):
    rng, tp = site.rng, site.rng.choice((EVENTS, EVENTS, TABLE, TABLE, OFFSETS, TRANSACTIONS))
    broker = site.cluster.brokers[site.cluster.state_of(tp).leader if rng.random() < 0.7 else rng.choice(BROKERS)]
    state = rng.choice(("running", "running", "stopped", "stopped", "killed"))
    if state != "running":
        (site.stop if state == "stopped" else site.kill)(broker.id)
    folder = site.files(broker.id, tp, "*.log")[0].parent
    kinds = {}
    for path in sorted([*folder.iterdir(), *folder.parent.iterdir()]):
        if (
            path.is_file()
            and path.name not in _IDENTITY
            and not re.search(r"(log|index|snapshot)\.deleted$", path.name)
        ):
            kinds.setdefault(re.sub(r"^\d+|^segment-.*-\d+", "", path.name), []).append(path)
    content = path = None
    while path is None or content == path.read_bytes():
        kind, harm = ".log" if rng.random() < 0.4 else rng.choice(sorted(kinds)), rng.choice(HARMS)
        path = rng.choice(kinds[kind])
        content = spoiled(path.read_bytes(), harm, rng, older.get(path))
    note(f"{state}: {harm} {site.cluster.shown(str(path))}, {_change(path.read_bytes(), content)}")
    site.overwrite(path, content)
    if state != "running":
        broker.start()
    if rng.random() < 0.25 and crash_in(
        site.cluster, "a repair", rf"open {broker.directory}/.*\.log\.cleaned", rng.randrange(60), 600
    ):
        note(site.cluster.trace[-1])
        if rng.random() < 0.5:
            site.cluster.disk.lose(broker.directory)
        site.cluster.zookeeper.expire(broker.session.session_id)
        broker.start()
    site.wait(lambda: broker.serving)
    return broker.id, kind, harm


def _change(before, after):
    if after is None:
        return f"{len(before)} bytes"
    first = next((at for at, (old, new) in enumerate(zip(before, after, strict=False)) if old != new), None)
    return f"{len(before)} bytes become {len(after)}, first change at {first}"


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.real.drawn_damage")
    parser.add_argument("first", type=int)
    parser.add_argument("count", type=int, nargs="?", default=1)
    options, done, failed = parser.parse_args(), Counter(), []
    if "PYTHONHASHSEED" not in os.environ:  # the order of sets is part of a run
        os.environ["PYTHONHASHSEED"] = "0"
        os.execv(sys.executable, [sys.executable, "-m", "tests.simulation.real.drawn_damage", *sys.argv[1:]])
    for seed in range(options.first, options.first + options.count):
        notes = []
        with tempfile.TemporaryDirectory(prefix="odradek-damage-") as directory:
            try:
                done += play(seed, Path(directory), notes.append)
            except InvariantBroken as error:
                failed.append(seed)
                print(f"seed {seed} fails: {error}", *notes, sep="\n  ", flush=True)
    for kind in sorted({kind for kind, _ in done}):
        print(f"{kind}:", ", ".join(f"{done[kind, harm]} {harm}" for harm in HARMS))
    print(f"{options.count - len(failed)} seeds pass; failed: {failed}")
    return int(bool(failed))


if __name__ == "__main__":
    raise SystemExit(main())

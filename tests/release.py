"""Judge a commit that has passed `.ci/run`: run a sample of the long suites in turn, on new seeds.

A skipped test fails. A failed step does not stop the others. To repeat a run, give its --seed.
"""

import os
import random
import subprocess
import sys
import time

import click

from tests import long, sized
from tests.support.paths import ROOT

_SEEDS = range(1_000_000, 1_000_000_000)
"""The suites' own seeds are below these."""
_SIMULATED_MINUTES = "3"

STEPS = {
    # Lost records, and partitions that stay offline.
    "simulation": (
        "simulation/real/test_missing_logs.py "
        "simulation/real/test_lost_data.py::test_drawn_losses_cost_no_acknowledged_record"
    ),
    "campaign": "campaign/test_campaign.py",
    # Real disks, and the brokers of Apache Kafka.
    "power-cuts": "faults/test_power_loss.py faults/test_broker_kill.py faults/test_disk_full.py",
    "mixed": "cluster/test_rolling_replacement.py reference/test_data_directories.py",
    # Upgrades from the last two releases, and copies of whole clusters.
    "upgrade": (
        "cluster/test_upgrade.py::test_a_rolling_upgrade_loses_no_acknowledged_record cluster/test_upgrade_formats.py"
    ),
    "copies": "cluster/test_migrate_live.py cluster/test_backup.py cluster/test_standby.py",
    # Differences from Apache Kafka.
    "clients": "differential/test_live.py clients/test_groups.py clients/test_copies.py",
    # Each built-in job from the zip, and writes that are repeated.
    "spark": "spark/test_submitted_jobs.py spark/test_effectively_once.py",
    # Pages that no longer work: an installation under systemd, and a restore there.
    "runbooks": "operations/test_pages.py::test_installation operations/test_pages.py::test_backup_and_restore",
}
"""The tests of each step, below `tests/`. They are chosen by the kinds of fault that their suites have found."""
SIMULATIONS = {"new-faults": [], "new-power-cuts": ["--power"]}
"""The options of the steps that simulate whole clusters for as many new seeds as fit."""


def command_of(step, seed, workers):
    if step in SIMULATIONS:
        return [
            sys.executable,
            "-m",
            "tests.simulation",
            str(seed),
            "--minutes",
            _SIMULATED_MINUTES,
            *SIMULATIONS[step],
        ]
    drawing = "--hypothesis-profile", "random", "--hypothesis-seed", str(seed)
    return [
        *long.pytest_command(workers),
        "-p",
        "tests.support.no_skips",
        *drawing,
        *(f"tests/{each}" for each in STEPS[step].split()),
    ]


@click.command(help=__doc__)
@click.option("--seed", type=click.IntRange(min=0), help="The first seed. Default: a new one.")
@click.option("--workers", type=click.IntRange(min=0), default=3, show_default=True, help="Test processes.")
@click.argument("steps", nargs=-1, type=click.Choice([*SIMULATIONS, *STEPS]), metavar="[STEP]...")
def main(seed, workers, steps):
    seed = random.choice(_SEEDS) if seed is None else seed
    variables = {**os.environ, sized.VARIABLE: "medium", sized.FIRST_SEED: str(seed)}
    lines, failed = [], []
    for step in steps or [*SIMULATIONS, *STEPS]:
        click.echo(f"\n#### step {step}, from seed {seed}")
        began = time.monotonic()
        if subprocess.call(command_of(step, seed, workers), cwd=ROOT, env=variables):
            failed.append(step)
        lines.append(
            f"{step:<16}{(time.monotonic() - began) / 60:5.1f} min  {'FAILED' if step in failed else 'passed'}"
        )
    click.echo("\n".join(["", *lines, f"The seeds began at {seed}."]))
    if failed:
        raise click.ClickException(
            f"to repeat the failed steps: make test-release SEED={seed} STEP='{' '.join(failed)}'"
        )


if __name__ == "__main__":
    main()

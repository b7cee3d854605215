"""Histories that move the start of a log: `python -m tests.simulation.starts SEED [COUNT]`."""

from __future__ import annotations

from tests.simulation.real.run import freeze_modules
from tests.simulation.seeds import fix_hashes, run_seeds, seeds_parser
from tests.simulation.starts.histories import run
from tests.simulation.tiered.run import import_tiering

if __name__ == "__main__":
    fix_hashes(__package__)
    import_tiering()
    freeze_modules()
    raise SystemExit(run_seeds(seeds_parser(__package__).parse_args(), run))

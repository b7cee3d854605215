"""A loss of power at every step of the journal: `python -m tests.simulation.power SEED [COUNT]`."""

from tests.simulation.power.run import run
from tests.simulation.seeds import fix_hashes, run_seeds, seeds_parser

if __name__ == "__main__":
    fix_hashes(__package__)
    raise SystemExit(run_seeds(seeds_parser(__package__).parse_args(), run))

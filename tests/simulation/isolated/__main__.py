"""Leaders that are cut off, lost or frozen: `python -m tests.simulation.isolated SEED [COUNT]`."""

from tests.simulation.isolated.run import run
from tests.simulation.real.run import freeze_modules
from tests.simulation.seeds import fix_hashes, run_seeds, seeds_parser
from tests.simulation.tiered.run import import_tiering

if __name__ == "__main__":
    fix_hashes(__package__)
    import_tiering()
    freeze_modules()
    raise SystemExit(run_seeds(seeds_parser(__package__).parse_args(), run))

"""Tiered storage on whole brokers: `python -m tests.simulation.tiered SEED [COUNT] [--recoveries]`."""

from __future__ import annotations

from tests.simulation.real.run import freeze_modules
from tests.simulation.seeds import fix_hashes, run_seeds, seeds_parser
from tests.simulation.tiered.recoveries import Recovery
from tests.simulation.tiered.run import Run, import_tiering, run


def main() -> int:
    parser = seeds_parser(__package__)
    parser.add_argument("--recoveries", action="store_true", help="take ZooKeeper, files and manifests back in time")
    options = parser.parse_args()
    return run_seeds(options, lambda seed: run(seed, Recovery if options.recoveries else Run))


if __name__ == "__main__":
    fix_hashes(__package__)
    import_tiering()
    freeze_modules()
    raise SystemExit(main())

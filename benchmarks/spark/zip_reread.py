"""The CPU time in which a Python worker rereads Odradek's zip, as Spark 4.0 and 4.1 make it do for every task.

python -m benchmarks.spark.zip_reread
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from odradek.spark_jobs.workers.package import build_zip

_WORKER = """
import importlib, time
from odradek.spark_jobs.workers.archives import pin_archives

for name in ("source", "_reading.stream", "fetcher", "decode.decoder", "_writing.sink"):
    importlib.import_module(f"odradek.spark_jobs.{name}")
for title in ("reread", "pinned"):
    start = time.process_time()
    for _ in range(10):
        importlib.invalidate_caches()
    print(f"{title}: {(time.process_time() - start) * 100:.1f} ms for each task")
    pin_archives()
"""


def main() -> None:
    """Run the benchmark and print both times."""
    argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter).parse_args()
    with tempfile.TemporaryDirectory() as name:
        build_zip(archive := Path(name, "odradek.zip"))
        environment = {**os.environ, "PYTHONPATH": str(archive)}
        subprocess.run([sys.executable, "-c", _WORKER], cwd=name, env=environment, check=True)


if __name__ == "__main__":
    main()

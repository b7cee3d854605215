"""The command line as a program of its own: by file name, so that a child runs this copy of Odradek."""

import sys
from pathlib import Path

ODRADEK = (sys.executable, "-P", str(Path(__file__).absolute().parents[2] / "__main__.py"))

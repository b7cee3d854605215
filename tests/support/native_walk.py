"""Compiles the C record walk from the checkout's source, whatever the environment has installed."""

import os
import shutil
import sysconfig
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from unittest import mock

from hatch_build import compile_walk
from tests.support.paths import ROOT
from tests.support.prerequisites import unavailable

MODULE = "odradek/log/records/scan/walk.abi3.so"
SOURCE = ROOT / "log" / "records" / "scan" / "walk.c"
INCLUDE = Path(sysconfig.get_path("include"))


def require_compiler():
    if not (shutil.which("cc") and (INCLUDE / "Python.h").exists()):
        unavailable("a C compiler and Python's headers are not installed: apt-get install gcc libc6-dev python3-dev")


def compiled(tmp_path_factory, flags=""):
    """The module, which the workers of one run share. A compiler warning is an error here."""
    require_compiler()
    own = tmp_path_factory.getbasetemp()
    target = (own.parent if "PYTEST_XDIST_WORKER" in os.environ else own) / f"walk{flags}.abi3.so"
    if not target.exists():
        built = tmp_path_factory.mktemp("walk") / target.name
        with mock.patch.dict(os.environ, CC="cc", CFLAGS=f"-Wall -Wextra -Werror {flags}"):
            failure = compile_walk(SOURCE, built)
        assert failure is None, failure
        built.replace(target)
    spec = spec_from_file_location("walk", target)
    module = module_from_spec(spec)
    spec.loader.exec_module(module)
    return module

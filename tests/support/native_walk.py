"""Compiles the C record walk from the checkout's source, whatever the environment has installed."""

import shutil
import subprocess
import sysconfig
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path

import pytest

SOURCE = Path(__file__).parents[2] / "log" / "records" / "_walk.c"
INCLUDE = Path(sysconfig.get_path("include"))

needs_compiler = pytest.mark.skipif(
    not (shutil.which("cc") and (INCLUDE / "Python.h").exists()), reason="needs a C compiler and Python's headers"
)


def compiled(directory):
    """The module's `summarize`. A compiler warning is an error here."""
    target = directory / "_walk.abi3.so"
    flags = ["-O2", "-Wall", "-Wextra", "-Werror", "-shared", "-fPIC", f"-I{INCLUDE}"]
    if sysconfig.get_platform().startswith("macosx"):
        flags += ["-undefined", "dynamic_lookup"]
    subprocess.run(["cc", *flags, SOURCE, "-o", target], check=True)
    spec = spec_from_file_location("_walk", target)
    module = module_from_spec(spec)
    spec.loader.exec_module(module)
    return module.summarize

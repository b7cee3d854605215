"""Builds the compiled loops with clang's sanitizers."""

import os
import platform
import subprocess
from pathlib import Path
from unittest import mock

from hatch_build import compile_loops
from odradek.platform import compiled
from tests.support.prerequisites import require, unavailable


def runtime(clang, name, suffix):
    for file in (f"libclang_rt.{name}-{platform.machine()}{suffix}", f"libclang_rt.{name}{suffix}"):
        path = Path(subprocess.check_output([clang, f"-print-file-name={file}"], text=True).strip())
        if path.is_absolute():
            return path
    return unavailable("clang's runtime libraries are not installed: apt-get install libclang-rt-dev")


def compile_sanitized(files, library, sanitizers):
    """Returns the library's modules."""
    # A sum that wraps in C does not wrap in the source, so it is a fault here.
    flags = f"-O1 -fno-wrapv -fsanitize={sanitizers} -fno-sanitize-recover=all"
    with mock.patch.dict(os.environ, CC=str(require("clang")), CFLAGS=flags):
        compile_loops(files, library)
    return compiled.manifest_of(files).split()[1:]


def use_library(library, modules):
    """In a process that was started with the sanitizer's runtime, before it imports a loop."""
    os.unsetenv("LD_PRELOAD")  # the symbolizer is a child process, and hangs with these libraries
    compiled.FINDER.modules, compiled.FINDER.obstacle = frozenset(modules), None
    compiled.FINDER._specs = {name: compiled._Loader(name, library).spec for name in modules}

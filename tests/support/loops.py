"""Both forms of the hot loops in one process."""

from __future__ import annotations

import importlib
import shutil
import sys
import sysconfig
from pathlib import Path
from types import ModuleType

from odradek.platform.compiled import FINDER, is_compiled
from tests.support.prerequisites import unavailable

_SOURCES: dict[str, ModuleType] = {}


def require_compiler() -> None:
    if not (shutil.which("cc") and Path(sysconfig.get_path("include"), "Python.h").exists()):
        unavailable("a C compiler and Python's headers are not installed: apt-get install gcc libc6-dev python3-dev")


def require_library() -> None:
    """For a test of the compiled form. A checkout whose library is stale runs the sources."""
    if not is_compiled():
        unavailable(f"the loops are not compiled, because {FINDER.obstacle}")


def interpreted(module: ModuleType) -> ModuleType:
    """A second copy of a loop's module that runs from its source, as do the loops that it imports.

    Its classes are its own, so an exception that both forms raise belongs in a module that is not compiled.
    """
    if not is_compiled():
        return module
    names = FINDER.modules
    compiled = {name: sys.modules.pop(name) for name in names if name in sys.modules}
    sys.modules.update(_SOURCES)
    places = [(sys.modules.get(parent), child, name) for name in names for parent, _, child in [name.rpartition(".")]]
    _bind(places)
    FINDER.modules = frozenset()
    try:
        return importlib.import_module(module.__name__)
    finally:
        FINDER.modules = names
        _SOURCES.update({name: sys.modules.pop(name) for name in names if name in sys.modules})
        sys.modules.update(compiled)
        _bind(places)


def _bind(places: list[tuple[ModuleType | None, str, str]]) -> None:
    """`from package import module` looks at the package before `sys.modules`."""
    for package, child, name in places:
        if name in sys.modules:
            setattr(package, child, sys.modules[name])
        elif package is not None:
            vars(package).pop(child, None)

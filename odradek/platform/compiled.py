"""Chooses between the two forms of the hot loops: the modules that have a `.pxd` file of C types beside them.

`hatch_build.py` compiles all of them into one library in this folder, and lists them in a manifest. The library has no
module's name, so Python finds it only through `FINDER`. A process thus runs all loops compiled, or none.

Indexes are checked in both forms. Whoever writes a loop must allow for these differences of the compiled form:

- A typed integer wraps around, and an argument that does not fit raises OverflowError. Check a length before you add
  to it, and mask a hash.
- A byte or a literal is shifted as an `int` of 32 bits. Assign it to a `uint64_t` first, and never shift by 64 or
  more.
- A signed number is compared with an unsigned one as unsigned. Keep positions and lengths in `Py_ssize_t`.
- A negative index counts from the end, as in Python. Refuse a negative position, because the check of bounds does
  not.
- A `cdef` function or attribute is invisible to Python, and a test cannot patch a call within the module. Use
  `cpdef` or `readonly` for what Python needs.
- A typed buffer must be contiguous and of its declared format. Cast other buffers with `memoryview(...).cast("B")`.
- A loop holds the interpreter lock until it calls interpreted code. Call `let_others_run` of `log/records/slices.py`
  about once a millisecond.
- Recursion uses the C stack, and overflowing that ends the process. Count the depth, and refuse deep input.
"""

from __future__ import annotations

import contextlib
import functools
import os
import sys
from collections.abc import Iterator
from importlib.machinery import ExtensionFileLoader, ModuleSpec
from types import ModuleType

SWITCH = "ODRADEK_NO_EXTENSIONS"
MANIFEST = "loops.txt"
RUNTIME = "odradek.platform.cython_runtime"
"""The module of the library that has the code which Cython would otherwise repeat in every loop."""

_MINOR, _OLDEST_MINOR = sys.version_info.minor, 11
_FOLDER = os.path.dirname(__file__)
_PACKAGE = os.path.dirname(_FOLDER)
_INSTALL = "install Odradek here with pip's --force-reinstall and --no-cache-dir; -v shows what keeps it from compiling"


def sources(folders: dict[str, str]) -> dict[str, bytes]:
    """The `.pxd` files and their modules, by their paths in a wheel. `folders` maps such paths to real ones."""
    found = {}
    for prefix, top in folders.items():
        for folder, inner, names in os.walk(top):
            inner[:] = [name for name in inner if name != "__pycache__"]
            typed = [name.removesuffix(".pxd") for name in names if name.endswith(".pxd") and name[0] != "."]
            for name in {stem + suffix for stem in typed for suffix in (".pxd", ".py")}.intersection(names):
                with open(os.path.join(folder, name), "rb") as file:
                    path = f"{prefix}{folder.removeprefix(top)}/{name}".replace(os.sep, "/")
                    found[path] = file.read().replace(b"\r\n", b"\n")
    return found


def installed_sources() -> dict[str, bytes]:
    return sources({"odradek": _PACKAGE} | _links())


def _links() -> dict[str, str]:
    """Return the package's folders that are links, by their relative paths. Only a checkout has any."""
    return {f"odradek/{each.name}": each.path for each in os.scandir(_PACKAGE) if each.is_symlink() and each.is_dir()}


def manifest_of(files: dict[str, bytes]) -> str:
    """Return the manifest of a library built from these files: a line with their digest, and one for each module."""
    import hashlib  # an installed broker does not pay for it

    digest = hashlib.sha256(repr(sorted(files.items())).encode()).hexdigest()[:16]
    modules = sorted(path.removesuffix(".py").replace("/", ".") for path in files if path.endswith(".py"))
    return "\n".join([digest, RUNTIME, *modules, ""])


def library_of(manifest: str, minor: int = _MINOR) -> str:
    """The name of the file that has these sources, compiled by Python 3.`minor` for this kind of machine."""
    machine = "any"
    if sys.platform != "win32":
        machine = os.uname().machine
    python = f"{sys.implementation.name}3{minor}{getattr(sys, 'abiflags', '')}"
    return f"loops-{manifest.split()[0]}-{python}-{sys.platform}-{machine}.abi3.so"


def loadable_libraries(manifest: str) -> list[str]:
    """The names of the files with these sources that this Python may load, the newest first.

    A newer Python's would crash it despite the limited API: from 3.12 on, the headers return `False` and `None` without
    taking a reference.
    """
    return [library_of(manifest, minor) for minor in range(_MINOR, _OLDEST_MINOR - 1, -1)]


def _read(name: str) -> bytes:
    """A file of this folder, which may be in a zip."""
    return bytes(__spec__.loader.get_data(os.path.join(_FOLDER, name)))  # type: ignore[union-attr]


def _read_first(names: list[str]) -> tuple[str, bytes]:
    """The name and content of the first of these files that exists."""
    for name in names:
        with contextlib.suppress(OSError):
            return name, _read(name)
    raise FileNotFoundError("there is no library of this Python, nor of an older one")


@contextlib.contextmanager
def _as_file(libraries: list[str]) -> Iterator[str]:
    """The path of one of the libraries. Raises OSError if there is none.

    Python loads nothing from a zip. An installed Odradek may have the same library; else it gets a private copy.
    """
    for package in (_PACKAGE, *sys.modules["odradek"].__path__):
        for library in libraries:
            if os.path.exists(path := os.path.join(package, "platform", library)):
                yield path
                return
    import tempfile

    library, content = _read_first(libraries)
    # Where the folder of temporary files is mounted with noexec, that of the zip may not be.
    is_barred = sys.platform == "linux" and os.statvfs(tempfile.gettempdir()).f_flag & os.ST_NOEXEC
    beside_zip = os.path.dirname(getattr(__spec__.loader, "archive", ""))
    with tempfile.TemporaryDirectory(prefix="odradek-loops-", dir=beside_zip if is_barred else None) as folder:
        with open(path := os.path.join(folder, library), "wb") as file:
            file.write(content)
        yield path


class _Loader(ExtensionFileLoader):
    """Opens the library at once, so that its file may be gone when the module is imported."""

    def __init__(self, name: str, path: str) -> None:
        super().__init__(name, path)
        self.spec = ModuleSpec(name, self, origin=path)
        self.spec.has_location = True
        self._created = [super().create_module(self.spec)]

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        return self._created.pop() if self._created else super().create_module(spec)


class Finder:
    """Imports the loops from the library. It decides at the first of them, and keeps its decision."""

    def __init__(self) -> None:
        self._manifest = ""
        with contextlib.suppress(OSError):
            self._manifest = _read(MANIFEST).decode()
        self.modules = frozenset(self._manifest.split()[1:])
        self._specs: dict[str, ModuleSpec] = {}

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        return self._specs[name] if name in self.modules and self.obstacle is None else None

    @functools.cached_property
    def obstacle(self) -> str | None:
        """Why the sources are run instead, and what to do about it."""
        if os.environ.get(SWITCH, "") not in ("", "0"):
            return f"{SWITCH} is set"
        if not self.modules:
            return f"they were not compiled; {_INSTALL}"
        # An installer replaces the library with the sources, but git and editors do not.
        if os.path.isdir(_PACKAGE) and _links() and self._manifest != manifest_of(installed_sources()):
            return "their sources have changed; repeat `pip install --editable .`, or run `make loops`"
        try:
            with _as_file(loadable_libraries(self._manifest)) as path:
                self._specs = {name: _Loader(name, path).spec for name in self.modules}
        except (ImportError, OSError) as error:
            return f"no library of theirs loads on this platform ({error}); {_INSTALL}"
        return None


FINDER = Finder()


def is_compiled() -> bool:
    return FINDER.obstacle is None


def slower_notice() -> str | None:
    """What a broker or a job says once if it runs the sources. Windows has no other form, so there it says nothing."""
    if is_compiled() or sys.platform == "win32":
        return None
    return f"Odradek's loops over records run uncompiled, which is slower, because {FINDER.obstacle}"

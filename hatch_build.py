"""Build hooks: one compiles the hot loops if that is possible, and otherwise leaves the wheel pure Python.

The other adds the `regex` extra to the dependencies where that has wheels: no environment marker can exclude musl.
As a script, this file brings the library of a checkout up to date. `odradek/platform/compiled.py` loads the library.
"""

from __future__ import annotations

import contextlib
import gc
import hashlib
import importlib.metadata
import importlib.util
import io
import os
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface
from hatchling.metadata.core import CoreMetadata
from hatchling.metadata.plugin.interface import MetadataHookInterface
from packaging.tags import interpreter_version, platform_tags

ROOT = Path(__file__).absolute().parent
FOLDER = "odradek/platform"
CYTHON, ZIG = "cython>=3.3,<4", "ziglang>=0.17,<0.18"
OBJECTS = "ODRADEK_OBJECTS"
"""Names a folder in which compiled modules are kept for later builds."""

_LINKED = ("broker", "controller", "log", "network", "spark_jobs", "timer")
_ZIG_PLATFORMS = r"(manylinux_2_17|musllinux_1_1|macosx_13_0)_(x86_64|aarch64|arm64|armv7l|i686|ppc64le|s390x)"
_RE2_PLATFORMS = r"(manylinux_2_28|macosx_13_0)_(x86_64|aarch64|arm64)"
_IS_FREE_THREADED = bool(sysconfig.get_config_var("Py_GIL_DISABLED"))
# Annotations are for mypy, and the types for C are in the `.pxd`. The next two spare the compiler much code.
_DIRECTIVES = {"annotation_typing": False, "auto_pickle": False, "binding": False, "language_level": 3}
_FLAGS = (
    *("-g0", "-fPIC", "-fwrapv", "-fno-strict-aliasing", "-Werror=implicit-function-declaration"),
    *("-DNDEBUG", "-DPy_LIMITED_API=0x030B0000"),
    # Cython marks the code that runs once, at import. GCC and clang each know one way to leave it unoptimized.
    *('-DCYTHON_SMALL_CODE=__attribute__((cold,optimize("O0"),optnone))', "-Wno-attributes"),
    *(f"-I{sysconfig.get_path(name)}" for name in ("include", "platinclude")),
)
_LINK = ("-shared", *(("-undefined", "dynamic_lookup", "-Wl,-x") if sys.platform == "darwin" else ("-s",)))
_NO_LINKS = (
    "An editable install of Odradek needs a clone with symbolic links, and this copy has none. "
    "Install it without --editable, or clone it with `git clone -c core.symlinks=true`."
)

# The package cannot be imported before it is installed.
_spec: Any = importlib.util.spec_from_file_location("compiled", ROOT / FOLDER / "compiled.py")
_compiled = importlib.util.module_from_spec(_spec)
_spec.loader.exec_module(_compiled)


class CompileError(Exception):
    """A tool has failed."""


class NoToolsError(CompileError):
    """Nothing can be compiled here."""


def _run(command: list[str], folder: Path) -> None:
    caches = dict.fromkeys(("ZIG_GLOBAL_CACHE_DIR", "ZIG_LOCAL_CACHE_DIR"), str(folder / "zig"))
    try:
        done = subprocess.run(command, cwd=folder, env=os.environ | caches, capture_output=True, check=False)
    except OSError as error:
        raise CompileError(str(error)) from error
    if done.returncode:
        said = (done.stdout + done.stderr).decode(errors="replace")
        raise CompileError(f"{shlex.join(command)} exited with {done.returncode}\n{said}")


def _check_python() -> None:
    if sys.implementation.name != "cpython" or os.name != "posix" or _IS_FREE_THREADED:
        raise NoToolsError("this interpreter cannot load them")
    if not Path(sysconfig.get_path("include"), "Python.h").exists():
        raise NoToolsError("Python's headers are not installed (Debian: python3-dev)")


def _own_compiler() -> list[str]:
    """`CC`, or the system's. It is tried, because it may lack the C library's headers, or be macOS's placeholder."""
    command = shlex.split(os.environ.get("CC", "")) or [next(filter(shutil.which, ("cc", "gcc", "clang")), "cc")]
    with tempfile.TemporaryDirectory() as scratch:
        Path(scratch, "trial.c").write_text("#include <Python.h>\n")
        try:
            _run([*command, *_FLAGS, *_LINK, "trial.c", "-o", "trial.so"], Path(scratch))
        except CompileError as error:
            raise NoToolsError(f"no C compiler works: {error}") from error
    return command


def _compiler() -> list[str]:
    try:
        return _own_compiler()
    except NoToolsError:
        if os.environ.get("CC") or importlib.util.find_spec("ziglang") is None:
            raise
    # By default zig uses all instructions of this processor, but a wheel or Spark's zip may go to another.
    return [sys.executable, "-P", "-m", "ziglang", "cc", "-mcpu=baseline"]


def tools(platforms: Iterable[str]) -> list[str]:
    """What a build asks the installer for. That is nothing where it would not compile anyway."""
    try:
        _check_python()
    except NoToolsError:
        return []
    try:
        _own_compiler()
    except NoToolsError:
        has_wheel = any(re.fullmatch(_ZIG_PLATFORMS, each) for each in platforms)
        return [CYTHON, ZIG] if has_wheel and not os.environ.get("CC") else []
    return [CYTHON]


def loop_sources() -> dict[str, bytes]:
    folders = {"odradek": str(ROOT / "odradek")} | {f"odradek/{name}": str(ROOT / name) for name in _LINKED}
    return dict(_compiled.sources(folders))


def _inputs(path: str, files: dict[str, bytes]) -> list[tuple[str, bytes]]:
    """A module, its `.pxd` file, and those that this cimports."""
    found = {path: files.get(path, b"")}
    waiting = [path.removesuffix(".py") + ".pxd"]
    while waiting:
        if (name := waiting.pop()) in files and name not in found:
            found[name] = files[name]
            words = set(re.findall(r"\w+", files[name].decode()))
            waiting += [each for each in files if each.endswith(".pxd") and Path(each).stem in words]
    return sorted(found.items())


def _translate(path: str, tree: Path) -> None:
    """Writes a module's C beside it. That is done in this process, because starting Cython takes longer than it."""
    said = io.StringIO()
    gc.disable()  # it would take a quarter of Cython's time
    try:
        from Cython.Compiler import Main

        options = {"include_path": [str(tree)], "shared_utility_qualified_name": _compiled.RUNTIME}
        with contextlib.chdir(tree), contextlib.redirect_stderr(said):
            result = Main.compile(path, compiler_directives=dict(_DIRECTIVES), **options)  # type: ignore[no-untyped-call]
    except Exception as error:  # of whatever release of Cython a build without isolation finds
        raise CompileError(f"Cython fails on {path}: {error!r}\n{said.getvalue()}") from error
    finally:
        gc.enable()
    if result.num_errors:
        raise CompileError(said.getvalue())


def compile_loops(files: dict[str, bytes], target: Path) -> None:
    """Writes the library, with `CC` and `CFLAGS` of the environment. Raises CompileError."""
    _check_python()
    if importlib.util.find_spec("Cython") is None:
        raise NoToolsError("Cython is not installed")
    compiler, flags = [*_compiler(), *_FLAGS], shlex.split(os.environ.get("CFLAGS", ""))
    settings = (compiler, flags, _DIRECTIVES, importlib.metadata.version("cython"), _compiled.library_of("any"))
    # The longest go first, so that all cores finish together.
    paths = sorted((path for path in files if path.endswith(".py")), key=lambda path: (-len(files[path]), path))
    paths.insert(0, _compiled.RUNTIME.replace(".", "/") + ".py")
    names = [Path(path).name for path in paths]
    if twice := {name for name in names if names.count(name) > 1}:
        raise CompileError(f"the modules of one library need different file names: {', '.join(twice)}")
    with tempfile.TemporaryDirectory() as scratch, ThreadPoolExecutor(os.cpu_count()) as pool:
        tree = Path(scratch).resolve()
        for path in {*files, *paths}:
            _replace(tree / path, files.get(path, b""))
            for package in Path(path).parents[:-1]:
                (tree / package / "__init__.py").touch()

        def compile_one(path: str, kept: Path) -> None:
            code = path.removesuffix(".py") + ".c"
            if path not in files:
                directives = ",".join(f"{name}={value}" for name, value in _DIRECTIVES.items())
                _run([sys.executable, "-P", "-m", "cython", "-I.", "-X", directives, f"--generate-shared={code}"], tree)
            _run([*compiler, "-O2" if path in files else "-O1", *flags, "-c", code, "-o", f"{code}.o"], tree)
            _replace(kept, (tree / f"{code}.o").read_bytes())

        objects, jobs = [], []
        for path in paths:
            key = hashlib.sha256(repr((_inputs(path, files), settings)).encode()).hexdigest()
            objects.append(kept := Path(os.environ.get(OBJECTS) or tree, f"{key}.o").absolute())
            if not kept.exists():
                if path in files:
                    _translate(path, tree)
                jobs.append(pool.submit(compile_one, path, kept))
        for job in jobs:
            job.result()
        _run([*compiler, "-O1", *flags, *_LINK, *map(str, objects), "-o", target.name], tree)
        _replace(target, (tree / target.name).read_bytes())


def _replace(path: Path, content: bytes) -> None:
    """Writing into a library would crash the processes that have it loaded."""
    path.parent.mkdir(parents=True, exist_ok=True)
    draft = path.with_name(f".{os.getpid()}-{path.name}")
    draft.write_bytes(content)
    draft.replace(path)


def build_loops(folder: Path) -> list[Path]:
    """Puts the library and its manifest in `folder` in place of those of other sources. Raises CompileError."""
    files = loop_sources()
    text = _compiled.manifest_of(files)
    library, manifest = folder / _compiled.library_of(text), folder / _compiled.MANIFEST
    compile_loops(files, library)
    _replace(manifest, text.encode())
    for earlier in set(folder.glob("loops-*.so")) - set(folder.glob(f"loops-{text.split()[0]}-cpython3*.so")):
        earlier.unlink(missing_ok=True)
    return [library, manifest]


def refresh() -> None:
    """Compiles the loops of this checkout, unless its library is current."""
    text, manifest = _compiled.manifest_of(loop_sources()), ROOT / FOLDER / _compiled.MANIFEST
    if manifest.exists() and manifest.read_text() == text and (ROOT / FOLDER / _compiled.library_of(text)).exists():
        return
    try:
        build_loops(ROOT / FOLDER)
    except NoToolsError as error:
        print(f"odradek: the loops run uncompiled: {error}", file=sys.stderr)
    except CompileError as error:
        sys.exit(f"odradek: the loops do not compile: {error}")


def has_re2_wheel(platforms: Iterable[str], *, is_free_threaded: bool) -> bool:
    """By the tags that this machine accepts, which include those of all earlier systems."""
    return not is_free_threaded and any(re.fullmatch(_RE2_PLATFORMS, each) for each in platforms)


class DependenciesHook(MetadataHookInterface):
    """Sets the dependencies. They are declared as dynamic, because uv reads static ones without building a wheel."""

    def update(self, metadata: dict[str, Any]) -> None:
        metadata["dependencies"] = list(self.config["dependencies"])
        if has_re2_wheel(platform_tags(), is_free_threaded=_IS_FREE_THREADED):
            # A lock file that is made here may be installed on Windows.
            regex = metadata["optional-dependencies"]["regex"]
            metadata["dependencies"] += [f"{each}; sys_platform != 'win32'" for each in regex]


def _leave_requirements_open(metadata: CoreMetadata) -> None:
    """Keeps all requirements out of a source distribution's PKG-INFO, which may be installed on another platform.

    If that file names any, hatchling and uv take the dependencies from it, and `DependenciesHook` does not run.
    """
    for requirements in (metadata.dependencies, *metadata.optional_dependencies.values()):
        requirements.clear()
    metadata.dynamic.append("dependencies")


class LoopsHook(BuildHookInterface):  # type: ignore[type-arg]
    def dependencies(self) -> list[str]:
        return [] if self.target_name == "sdist" else tools(platform_tags())

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self._scratch = tempfile.TemporaryDirectory()
        if self.target_name == "sdist":
            _leave_requirements_open(self.metadata.core)
            return
        if version == "editable" and not Path(self.root, ".editable", "odradek", "log").is_dir():
            self.app.abort(_NO_LINKS)
        try:
            built = build_loops(ROOT / FOLDER if version == "editable" else Path(self._scratch.name))
        except (CompileError, OSError) as error:  # such as a checkout that this user may only read
            self.app.display_warning(f"Odradek is built without compiling its loops, and will be slower: {error}")
            return
        if version != "editable":
            # A manylinux or musllinux tag would promise more than a local build can.
            platform = next(tag for tag in platform_tags() if not tag.startswith(("manylinux", "musllinux")))
            build_data["tag"] = f"cp{interpreter_version()}-abi3-{platform}"
            build_data["pure_python"] = False
            build_data["force_include"] |= {str(each): f"{FOLDER}/{each.name}" for each in built}

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._scratch.cleanup()


if __name__ == "__main__":
    refresh()

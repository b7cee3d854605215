"""Reads the product's source for docs/development/architecture.md's rules: imports, private names, chance, lengths.

Everything works on a `dict` of module name to `Module`, so a test can plant a fault in a module that exists nowhere.
"""

from __future__ import annotations

import ast
import functools
import gc
import graphlib
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
FOLDERS = ("broker", "controller", "log", "network", "spark_jobs", "timer")
"""The top-level folders that are installed below `odradek`."""
PACKAGES = (*FOLDERS, "odradek")

_CLOCK = {
    f"time.{name}{unit}"
    for name in ("time", "monotonic", "perf_counter", "process_time", "thread_time")
    for unit in ("", "_ns")
} | {
    "time.sleep",
    "datetime.datetime.now",
    "datetime.datetime.utcnow",
    "datetime.datetime.today",
    "datetime.date.today",
}
_THREAD = {"threading.Thread", "threading.Timer", "concurrent.futures.ThreadPoolExecutor"}
_CHANCE = {"os.urandom", "uuid.uuid1", "uuid.uuid4"}
_CHANCE_MODULES = {"random", "secrets"}
_SOURCES = {"odradek.platform.chance.SystemChance", "odradek.platform.chance.SeededChance"}


@dataclass(slots=True)
class Module:
    """One source file: its dotted name and what it says."""

    name: str
    path: str
    tree: ast.Module
    imports: set[str] = field(default_factory=set)
    """Modules of the product that it names in an import, wherever the import stands."""
    nodes: list[ast.AST] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.nodes = list(ast.walk(self.tree))


def parse(sources: Iterable[tuple[str, str]]) -> dict[str, Module]:
    """Modules from (path below the root, text), named by their path: `log.segment` is `odradek.log.segment`."""
    modules = {}
    for path, text in sources:
        name = path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        modules[name] = Module(name, path, ast.parse(text, path))
    for module in modules.values():
        module.imports = {target for target in _imported(module, modules) if target != module.name}
    return modules


@functools.cache
def product() -> dict[str, Module]:
    """All modules of the product."""
    files = [file for package in PACKAGES for file in sorted((ROOT / package).rglob("*.py")) if file == file.resolve()]
    gc.disable()  # the collector would search the growing trees again and again
    try:
        return parse((str(file.relative_to(ROOT)), file.read_text()) for file in files)
    finally:
        gc.enable()


def _imported(module: Module, modules: dict[str, Module]) -> Iterator[str]:
    for node in module.nodes:
        if isinstance(node, ast.Import):
            for alias in node.names:
                if _by_path(alias.name) in modules:
                    yield _by_path(alias.name)
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            for alias in node.names:
                inner = _by_path(f"{node.module}.{alias.name}")
                if inner in modules:
                    yield inner
                elif _by_path(node.module) in modules:
                    yield _by_path(node.module)


def _by_path(name: str) -> str:
    inner = name.removeprefix("odradek.")
    return inner if inner.split(".")[0] in PACKAGES else name


def entries(modules: dict[str, Module]) -> dict[str, set[str]]:
    """The names of the modules and subfolders in each folder."""
    found = defaultdict(set)
    for name in modules:
        while "." in name:
            name, _, entry = name.rpartition(".")
            found[name].add(entry)
    return found


def circles(modules: dict[str, Module]) -> set[frozenset[str]]:
    """Groups that reach each other through imports: of modules, and of the entries of one folder."""
    siblings = defaultdict(set)
    for name, module in modules.items():
        for target in module.imports:
            here, there = name.split("."), target.split(".")
            shared = next((at for at, (a, b) in enumerate(zip(here, there, strict=False)) if a != b), 0)
            if shared:
                siblings[".".join(here[: shared + 1])].add(".".join(there[: shared + 1]))
    return {*_cycles({name: module.imports for name, module in modules.items()}), *_cycles(siblings)}


def _cycles(graph: dict[str, set[str]]) -> Iterator[frozenset[str]]:
    while True:
        try:
            graphlib.TopologicalSorter(graph).prepare()
            return
        except graphlib.CycleError as error:
            cycle = frozenset(error.args[1])
        yield cycle
        graph = {name: targets for name, targets in graph.items() if name not in cycle}


def private_imports(modules: dict[str, Module]) -> set[str]:
    """`file: name` of each `from m import _name`, where `m` is of the product and `_name` is no module."""
    return {
        f"{module.path}: {each.name}"
        for module in modules.values()
        for node in module.nodes
        if isinstance(node, ast.ImportFrom) and (source := _by_path(node.module or "")) in modules
        for each in node.names
        if re.match("_[^_]", each.name) and f"{source}.{each.name}" not in modules
    }


def calls(module: Module) -> Iterator[tuple[str, str]]:
    """("clock", "thread", "chance" or "source of chance", full name) for each use of them.

    A `Random` and an executor are handed in: their types may be named everywhere, but not made.
    """
    names = _full_names(module)
    called = {id(node.func) for node in module.nodes if isinstance(node, ast.Call)}
    for node in module.nodes:
        if not isinstance(node, ast.Attribute | ast.Name) or not isinstance(node.ctx, ast.Load):
            continue
        full = _resolve(node, names)
        if full in _CLOCK:
            yield "clock", full
        elif full in _THREAD and id(node) in called:
            yield "thread", full
        elif full in _SOURCES and id(node) in called:
            yield "source of chance", full
        elif full in _CHANCE or (full and _is_chance(full, id(node) in called)):
            yield "chance", full


def _is_chance(full: str, called: bool) -> bool:
    package, _, name = full.partition(".")
    return package in _CHANCE_MODULES and bool(name) and (name != "Random" or called)


def _full_names(module: Module) -> dict[str, str]:
    names = {}
    for node in module.nodes:
        if isinstance(node, ast.Import):
            for alias in node.names:
                names[alias.asname or alias.name.split(".")[0]] = (
                    alias.name if alias.asname else alias.name.split(".")[0]
                )
        elif isinstance(node, ast.ImportFrom) and node.module:
            for alias in node.names:
                names[alias.asname or alias.name] = _by_path(f"{node.module}.{alias.name}")
    return names


def _resolve(node: ast.expr, names: dict[str, str]) -> str | None:
    parts: list[str] = []
    while isinstance(node, ast.Attribute):
        parts.append(node.attr)
        node = node.value
    if not isinstance(node, ast.Name) or node.id not in names:
        return None
    return ".".join([names[node.id], *reversed(parts)])


def long_functions(module: Module, limit: int) -> dict[str, int]:
    """Functions of more than `limit` lines, decorators and docstring left out: name to lines."""
    found = {}
    for node in module.nodes:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and node.end_lineno is not None:
            lines = node.end_lineno - node.lineno + 1
            if (doc := node.body[0]) and isinstance(doc, ast.Expr) and isinstance(doc.value, ast.Constant):
                lines -= (doc.end_lineno or doc.lineno) - doc.lineno + 1
            if lines > limit:
                found[f"{module.name}.{node.name}"] = lines
    return found

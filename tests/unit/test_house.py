"""The rules of docs/development/architecture.md, read off the source.

A place that is missing from one of the lists here fails, and so does an entry that is no longer true.
"""

from __future__ import annotations

import ast
import re
import sys
from collections import Counter
from pathlib import PurePosixPath

import pytest

from odradek.broker.api import import_handlers
from odradek.broker.requests.registry import HANDLERS
from odradek.network.protocol.api import API
from tests.support.house import (
    FOLDERS,
    ROOT,
    Module,
    calls,
    circles,
    entries,
    long_functions,
    parse,
    private_imports,
    product,
)

_BASE = ("odradek.reporting", "timer", "odradek.platform")
_LIBRARIES = (*_BASE, "network", "log", "odradek.client", "odradek.schemas")
_DAEMON = (*_LIBRARIES, "controller", "broker", "odradek.cluster_file")

BELOW: dict[str, tuple[str, ...]] = {
    "odradek.reporting": (),
    "timer": ("odradek.reporting",),
    "odradek.platform": ("odradek.reporting", "timer"),
    "network": _BASE,
    "log": _BASE,
    "controller": (*_BASE, "network", "log.topic_partition"),
    "odradek.client": (*_BASE, "network", "log"),
    "odradek.schemas": (*_BASE, "network"),
    "broker": (*_LIBRARIES, "controller"),
    "odradek.cluster_file": _LIBRARIES,
    "odradek.frames": _LIBRARIES,
    "odradek.copying": (*_LIBRARIES, "controller.topic_names", "odradek.cluster_file"),
    "odradek.remote_restore": (*_LIBRARIES, "odradek.copying"),
    "spark_jobs": (*_LIBRARIES, "odradek.cluster_file", "odradek.copying", "odradek.frames"),
    "odradek.registry": _LIBRARIES,
    "odradek.dev": _DAEMON,
    "odradek.processes": _DAEMON,
    "odradek.cli": (
        *_DAEMON,
        "odradek.copying",
        "odradek.frames",
        "odradek.remote_restore",
        "spark_jobs",
        "odradek.registry",
        "odradek.dev",
        "odradek.processes",
    ),
    "odradek.container": (*_DAEMON, "odradek.processes", "odradek.cli"),
    "odradek": (*_DAEMON, "odradek.frames", "odradek.dev", "odradek.cli"),
    "odradek.testing": (*_DAEMON, "odradek.dev", "odradek.container", "odradek"),
}
"""What each layer may import. `odradek` stands for the rest: `Cluster`, the pytest plugin and `__main__`."""

MOST_ENTRIES = 20
TABLES = {"broker.api", "network.protocol.messages"}
"""These folders have one file for each API, and so more entries than others may have."""

NO_JOB = {"common", "misc", "util", "utils"}

THREADS = {
    # Where threads live: every loop around a step, the loops of the network (those of an acceptor and a processor are
    # event loops, those of the handler pool count their idle time and end one by one), and pools.
    "odradek/platform/children/parent.py": 1,  # a child watches its parent's pipe before it imports anything else
    "odradek/platform/windows/children.py": 1,  # the same for the parent's request to stop
    "timer/worker.py": 1,
    "network/client/any_broker.py": 1,  # a silent broker must not keep the blocking client from asking another
    "network/server/reactor/acceptor.py": 1,
    "network/server/requests/handler_pool.py": 1,
    "network/server/reactor/loop_thread.py": 1,
    "network/server/socket_server.py": 1,
    "broker/monitoring/http/server.py": 1,
    "log/recovery/log_dir_loading.py": 1,
    "odradek/cli/copying/locations.py": 1,  # a store's calls block, and many files are under way
    "odradek/registry/server.py": 1,  # the blocking client's calls, off the event loop
    "odradek/cluster/waiting.py": 1,  # the same for a user's event loop
    "odradek/registry/formats/pool.py": 1,  # the same for the calls on helper processes
    "spark_jobs/connector/patches/stopped_writes.py": 1,  # waits in the JVM for the end of a user's query
    "spark_jobs/connector/patches/program.py": 1,  # aborts a write, side by side with the others when the program ends
    "spark_jobs/connector/patches/sigterm.py": 1,  # waits for the signal
}

CHANCE = {
    "odradek/platform/chance.py": 1,
    # In a user's process: names of topics, the token of a control connection.
    "odradek/dev/unmocked.py": 1,
    "odradek/cli/servers/dev.py": 1,
    "spark_jobs/connector/writing/unfinished.py": 1,  # the token of a write
    # What nobody may foresee, whatever is handed in.
    "network/sasl/nonces.py": 2,
    "odradek/platform/windows/channel.py": 1,
}

SOURCES = {
    # Where processes begin: from here on it is handed in.
    "broker/server/broker_server.py": 1,
    "odradek/cli/records/consuming/epoch_members.py": 1,  # the member id
    "odradek/cli/copying/backup.py": 1,
    "odradek/registry/server.py": 1,
    "odradek/cli/records/sender.py": 1,  # the first partition for records without a key
    "odradek/cli/remote/command.py": 1,  # the names of restored segments
    "odradek/cli/remote/recovery.py": 1,  # the names of the pages of a rebuilt manifest
    "odradek/client/admin/origins.py": 1,  # the broker of a single attempt, so that a dead one does not fail them all
    "odradek/dev/ports.py": 1,
    "odradek/dev/faults/chaos.py": 1,
    "controller/zk/embedded/__main__.py": 1,
    "controller/zk/kazoo/connection.py": 1,  # the order of the servers
    "odradek/frames/records/spread.py": 1,  # the first partition of rows without a key
    "spark_jobs/driver/checkpoint.py": 1,  # the id of a query
    "spark_jobs/tables/keys/memory.py": 1,  # the names of parts
    "spark_jobs/tables/formats/table.py": 1,  # tells apart the attempts of two runs
    "spark_jobs/tables/formats/delta_table.py": 1,  # the same for their notes
    # A sequence of its own, so that a sample disturbs nobody's draws.
    "broker/monitoring/metrics.py": 1,
}

CLOCK = {"broker/console/records/budget.py": 1, "timer/clock.py": 4}

USES = {"clock": CLOCK, "thread": THREADS, "chance": CHANCE, "source of chance": SOURCES}

LINES = 70


def layer(name: str) -> str:
    return max((each for each in BELOW if f"{name}.".startswith(f"{each}.")), key=len)


def outside_floors(modules: dict[str, Module]) -> set[tuple[str, str]]:
    """(importer, imported) of every import that leaves its layer for another than those below."""
    return {
        (name, target)
        for name, module in modules.items()
        for target in module.imports
        if {target, layer(target)}.isdisjoint({layer(name), *BELOW[layer(name)]})
    }


def large_folders(modules: dict[str, Module]) -> set[str]:
    return {folder for folder, names in entries(modules).items() if len(names) > MOST_ENTRIES}


def badly_named(modules: dict[str, Module]) -> set[str]:
    """Paths with a leading underscore, or with a name that says no job."""
    return {
        module.path
        for module in modules.values()
        for part in module.path.removesuffix(".py").split("/")
        if part in NO_JOB or (part.startswith("_") and part not in ("__init__", "__main__"))
    }


def undescribed(modules: dict[str, Module]) -> set[str]:
    """Folders whose `__init__.py` has no docstring."""
    return {
        folder for folder in entries(modules) if folder not in modules or not ast.get_docstring(modules[folder].tree)
    }


def used(modules: dict[str, Module], kind: str) -> Counter[str]:
    return Counter(module.path for module in modules.values() for found, _ in calls(module) if found == kind)


@pytest.fixture(scope="module", autouse=True)
def trees_are_released():
    """The product's syntax trees would add a second to each later collection of garbage."""
    yield
    product.cache_clear()


class TestProduct:
    def test_no_import_leaves_its_floor_but_downwards(self) -> None:
        assert outside_floors(product()) == set()

    def test_the_entries_of_a_folder_import_in_one_direction(self) -> None:
        assert circles(product()) == set()

    def test_only_the_tables_of_apis_are_large_folders(self) -> None:
        assert large_folders(product()) == TABLES

    def test_the_folders_of_the_console_are_small_too(self) -> None:
        sizes = Counter(path.parent for path in (ROOT / "broker" / "console" / "static").rglob("*"))
        assert max(sizes.values()) <= MOST_ENTRIES

    def test_every_path_is_public_and_names_a_job(self) -> None:
        assert badly_named(product()) == set()

    def test_the_product_has_no_source_in_c(self) -> None:
        """A hot loop is Python, with its types in a `.pxd` file."""
        files = (path for name in (*FOLDERS, "odradek") for path in (ROOT / name).rglob("*"))
        assert [path for path in files if path.suffix in (".c", ".h", ".pyx")] == []

    def test_every_folder_says_its_job(self) -> None:
        assert undescribed(product()) == set()

    def test_the_unit_tests_mirror_the_product(self) -> None:
        """`tests/unit/cli` tests `odradek/cli`, and `tests/unit/tooling` the tools of the tests themselves."""
        unit = ROOT / "tests" / "unit"
        folders = {PurePosixPath(file.parent.relative_to(unit)) for file in unit.rglob("test_*.py")}
        assert {str(each) for each in folders if not (ROOT / "odradek" / each).is_dir()} == {"benchmarks", "tooling"}

    def test_a_logger_is_named_after_its_module(self) -> None:
        """The name lacks the prefix `odradek.`, so it is not `__name__`."""
        for each in product().values():
            module = each.path.removeprefix("odradek/").removesuffix(".py").removesuffix("/__init__").replace("/", ".")
            names = re.findall(r'= logging.getLogger\((".*"|__name__)\)', (ROOT / each.path).read_text())
            assert names in ([], [f'"{module}"']), each.path

    def test_no_module_imports_a_private_name(self) -> None:
        """ruff checks the members of objects (SLF001), but not imports."""
        assert private_imports(product()) == set()

    @pytest.mark.parametrize("kind", USES)
    def test_clock_threads_and_chance_live_where_they_are_listed(self, kind: str) -> None:
        assert dict(used(product(), kind)) == USES[kind]

    def test_no_function_is_too_long_without_a_reason(self) -> None:
        found: dict[str, int] = {}
        for module in product().values():
            found |= long_functions(module, LINES)
        assert not found


def described_versions(docstring: str) -> list[int]:
    """The versions that a docstring's last paragraph names: `Versions: 1 this; 2-3 that; ...`."""
    _, found, notes = docstring.partition("\n\nVersions: ")
    spans = [note.split()[0].partition("-") for note in notes.split(";")] if found else []
    return [version for low, _, high in spans for version in range(int(low), int(high or low) + 1)]


class TestHandlers:
    """`broker/api` against the table of the wire."""

    import_handlers()

    @pytest.mark.parametrize("key", sorted(HANDLERS), ids=lambda key: API[key].name)
    def test_serves_every_version_of_the_wire_table_and_its_first_line_says_so(self, key: int) -> None:
        handler, spec = HANDLERS[key], API[key]
        low, high = handler.min_version, handler.max_version
        assert (low, high) == (spec.min_version, spec.max_version)
        versions = f"versions {low}-{high}" if low != high else f"version {low}"
        text = sys.modules[handler.handle.__module__].__doc__
        assert text is not None
        assert text.startswith((f"{spec.name} (key {key}, {versions}):", f"{spec.name} (key {key}, {versions})."))

    @pytest.mark.parametrize("key", sorted(HANDLERS), ids=lambda key: API[key].name)
    def test_says_what_each_version_changed(self, key: int) -> None:
        handler = HANDLERS[key]
        text = sys.modules[handler.handle.__module__].__doc__
        assert text is not None
        assert described_versions(text) == list(range(handler.min_version + 1, handler.max_version + 1))


class TestRules:
    """Each rule finds a fault that is planted for it."""

    def test_an_import_upwards_is_found_wherever_it_stands(self) -> None:
        modules = parse(
            [
                ("broker/a.py", ""),
                ("timer/at_head.py", "import odradek.broker.a"),
                ("log/in_function.py", "def f():\n    from odradek.broker import a"),
                ("network/in_annotation.py", "if TYPE_CHECKING:\n    from odradek.broker.a import X"),
                (
                    "controller/b.py",
                    "from odradek.log.segment import Segment\nfrom odradek.log.topic_partition import TopicPartition",
                ),
                ("log/segment.py", ""),
                ("log/topic_partition.py", "import odradek.timer.at_head"),
            ]
        )
        assert outside_floors(modules) == {
            ("timer.at_head", "broker.a"),
            ("log.in_function", "broker.a"),
            ("network.in_annotation", "broker.a"),
            ("controller.b", "log.segment"),
        }

    @pytest.mark.parametrize(
        ("importer", "target"),
        [
            ("broker.a", "odradek.cli.b"),
            ("broker.a", "spark_jobs.b"),
            ("network.a", "odradek.schemas.b"),
            ("spark_jobs.a", "odradek.dev.b"),
            ("odradek.client.a", "broker.b"),
            ("odradek.dev.a", "odradek.cli.b"),
            ("odradek.cli.a", "odradek.cluster"),
            ("odradek.container.a", "odradek.testing.b"),
            ("odradek.cluster", "odradek.testing.b"),
        ],
    )
    def test_the_subpackages_of_odradek_are_layers(self, importer: str, target: str) -> None:
        source = f"import odradek.{target.removeprefix('odradek.')}"
        modules = parse([(f"{importer.replace('.', '/')}.py", source), (f"{target.replace('.', '/')}.py", "")])
        assert outside_floors(modules) == {(importer, target)}

    def test_a_circle_of_folders_is_found_although_no_modules_form_one(self) -> None:
        modules = parse(
            [
                ("network/protocol/a.py", "if TYPE_CHECKING:\n    from odradek.network.server.d import D"),
                ("network/protocol/b.py", ""),
                ("network/client.py", "import odradek.network.protocol.b"),
                ("network/server/c.py", "def f():\n    from odradek.network import client"),
                ("network/server/d.py", ""),
            ]
        )
        assert circles(modules) == {frozenset({"network.protocol", "network.server", "network.client"})}

    def test_a_subfolder_counts_as_one_entry(self) -> None:
        full = [(f"log/m{number}.py", "") for number in range(MOST_ENTRIES - 1)]
        full += [("log/__init__.py", ""), ("log/inner/a.py", ""), ("log/inner/b.py", "")]
        assert large_folders(parse(full)) == set()
        assert large_folders(parse([*full, ("log/another/a.py", "")])) == {"log"}

    def test_bad_names_are_found_at_any_depth(self) -> None:
        bad = {"log/_a.py", "log/_b/c.py", "log/util.py", "log/common/d.py"}
        assert badly_named(parse((path, "") for path in {*bad, "log/__init__.py", "log/__main__.py"})) == bad

    def test_a_folder_without_a_docstring_is_found(self) -> None:
        sources = [("log/__init__.py", '"Logs."'), ("log/a/__init__.py", ""), ("log/a/b.py", ""), ("log/c/d.py", "")]
        assert undescribed(parse(sources)) == {"log.a", "log.c"}

    def test_circles_are_found_whole_and_apart(self) -> None:
        modules = parse(
            [
                ("log/a.py", "from odradek.log.b import B"),
                ("log/b.py", "def f():\n    import odradek.log.c"),
                ("log/c.py", "if TYPE_CHECKING:\n    from odradek.log.a import A\nfrom odradek.log.d import D"),
                ("log/d.py", "from odradek.log import e"),
                ("log/e.py", "from odradek.log.d import D\nimport odradek.log.f"),
                ("log/f.py", ""),
            ]
        )
        assert circles(modules) == {frozenset({"log.a", "log.b", "log.c"}), frozenset({"log.d", "log.e"})}

    def test_the_import_of_a_private_name_is_found(self) -> None:
        source = (
            "from odradek.log.b import _hidden, shown, __doc__\ndef f():\n    from odradek.log.b import _late as late"
        )
        modules = parse([("log/a.py", source), ("log/b.py", "")])
        assert private_imports(modules) == {"log/a.py: _hidden", "log/a.py: _late"}

    def test_clock_threads_and_chance_are_found_by_any_name(self) -> None:
        source = (
            "import time, random, threading as t, datetime\n"
            "from time import monotonic as now\n"
            "from uuid import uuid4\n"
            "from odradek.platform.chance import SystemChance as Dice\n"
            "def f(rng: random.Random) -> threading.Thread: return now() + time.sleep(1)\n"
            "def h(dice: Dice) -> Dice: return Dice()\n"
            "def g(new_id=uuid4): return t.Thread(target=f), random.Random(0), random.choice, datetime.datetime.now()\n"
        )
        [module] = parse([("log/a.py", source)]).values()
        assert sorted(calls(module)) == [
            ("chance", "random.Random"),
            ("chance", "random.choice"),
            ("chance", "uuid.uuid4"),
            ("clock", "datetime.datetime.now"),
            ("clock", "time.monotonic"),
            ("clock", "time.sleep"),
            ("source of chance", "odradek.platform.chance.SystemChance"),
            ("thread", "threading.Thread"),
        ]

    def test_a_version_that_is_left_out_of_a_docstring_is_found(self) -> None:
        text = "Name (key 1, versions 0-6): x.\n\nFrom 3 on; 5 y.\n\nVersions: 1 a thing of\n2 parts; 3-4 y; 6 z."
        assert described_versions(text) == [1, 3, 4, 6]
        assert described_versions("Name (key 1, versions 0-1): x. 1 y.") == []

    def test_a_long_function_is_found_and_its_docstring_is_free(self) -> None:
        doc = '    """' + "text\n" * 20 + '    """\n'
        source = f"def short():\n{doc}" + "    x = 1\n" * 9 + "def long():\n" + "    x = 1\n" * 10
        [module] = parse([("log/a.py", source)]).values()
        assert long_functions(module, 10) == {"log.a.long": 11}

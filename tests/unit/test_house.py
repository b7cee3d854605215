"""The rules of docs/development/architecture.md, read off the source.

Where the code does not keep a rule yet, the place stands in a list here. The lists only shrink: a place that is not in
its list fails, and so does an entry that is no longer true.
"""

from __future__ import annotations

import sys
from collections import Counter

import pytest

from odradek.broker.assembly.handlers import import_handlers
from odradek.broker.requests.registry import HANDLERS
from odradek.network.protocol.api import API
from tests.support.house import ROOT, Module, calls, circles, long_functions, parse, private_imports, product

_BASE = ("timer", "odradek.platform")
_LIBRARIES = (*_BASE, "network", "log", "odradek.client", "odradek.schemas")
_DAEMON = (*_LIBRARIES, "controller", "broker")

BELOW: dict[str, tuple[str, ...]] = {
    "timer": (),
    "odradek.platform": ("timer",),
    "network": (*_BASE, "log._disk", "log.files._page_cache"),
    "log": _BASE,
    "controller": (*_BASE, "network", "log.topic_partition", "log._disk"),
    "odradek.client": (*_BASE, "network", "log"),
    "odradek.schemas": (*_BASE, "network"),
    "broker": (*_LIBRARIES, "controller"),
    "spark_jobs": _LIBRARIES,
    "odradek.registry": _LIBRARIES,
    "odradek.dev": _DAEMON,
    "odradek.processes": (*_DAEMON, "odradek.dev"),
    "odradek.cli": (*_DAEMON, "spark_jobs", "odradek.registry", "odradek.dev", "odradek.processes"),
    "odradek.container": (*_DAEMON, "odradek.dev", "odradek.processes", "odradek.cli"),
    "odradek": (*_DAEMON, "odradek.dev", "odradek.cli"),
    "odradek.testing": (*_DAEMON, "odradek.dev", "odradek.container", "odradek"),
}
"""The layers and modules that each layer may import. `odradek` is its own modules, `_calls` and `_chaos`."""

CORE = ("broker", "controller", "log", "network", "timer")

ORDERS = {
    "network": """
        version addresses _hosts allocator _input_limits json_text small_file text_files plugins java_regex http_client
        _bind_errors _sockets protocol sasl tls oauth config_providers client server
    """,
    "log": """
        topic_partition errors java_values config _disk _coalesced background helper_process _limited_process
        records files _directory producers partition cleaner management _remote tools
    """,
    "broker": """
        _lock_order linear_regex internal_topic_names gauge_family metrics registration _departure stopping stop_signals
        _succession _client_errors watchdog config _broker_ids logging cluster security quotas replication _tiering
        coordinator fetching share groups transactions topics http telemetry admin requests api turns server_settings
        server_gauges descriptor_budget start_failures _exit_codes _command_line assembly console server server_process
    """,
    "broker.replication": """
        results metrics purgatories isr _replica partition_environment partition _availability partitions _throttling
        _leader waiting _leader_appender _repair follower log_dirs _health replica_manager become_leader_or_follower
    """,
    "spark_jobs": """
        _archives _libraries _garbage _timestamps locations _options option_table compat _loops worker decode encode
        _settings _offsets _kept_clients cluster fetcher _remote _reading _writing _pyspark segments source lag
        lag_metrics package schemas _driver mirror tables backup jobs history daemon
    """,
    "odradek.cli": """
        _terminal _connection _services _schemas _replicas _logs _admin _groups _records _remote completion spark main
        _kafka_tools reference_page rolling wait
    """,
    "odradek.cluster": "advice values waiting fault started records groups",
    "odradek.pytest_plugin.chaos": """
        settings attempts clusters injections bodies search texts commands planned watchdog sessions seeds plugin
    """,
}
"""The subpackages and modules of a package: each imports only those before it."""

LOOSE = {"broker/replication": 10, "odradek/cli": 20, "spark_jobs": 20}
"""The most modules that a folder may have outside its subpackages."""

CIRCLES: list[set[str]] = []
"""Files that reach each other: none."""

THREADS = {
    # Where threads live: every loop around a step, the loops of the network (those of an acceptor and a processor are
    # event loops, those of the handler pool count their idle time and end one by one), and pools.
    "odradek/dev/children/parent.py": 1,  # a child watches the pipe of its parent before anything else of ours is imported
    "odradek/platform/windows/children.py": 1,  # the same for the parent's request to stop
    "timer/worker.py": 1,
    "network/client/any_broker.py": 1,  # a silent broker must not keep the blocking client from asking another
    "network/server/reactor/acceptor.py": 1,
    "network/server/requests/handler_pool.py": 1,
    "network/server/reactor/processor.py": 1,
    "network/server/socket_server.py": 1,
    "broker/monitoring/http/server.py": 1,
    "log/recovery/log_dir_loading.py": 2,
    "odradek/registry/server.py": 1,  # the blocking client's calls, off the event loop
    "odradek/cluster/waiting.py": 1,  # the same for a user's event loop
    "spark_jobs/connector/patches/stopped_writes.py": 1,  # waits in the JVM for the end of a user's query
    "spark_jobs/connector/patches/program.py": 1,  # aborts a write, side by side with the others when the program ends
    "spark_jobs/connector/patches/sigterm.py": 1,  # waits for the signal
}

CHANCE = {
    "timer/chance.py": 1,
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
    "odradek/registry/server.py": 1,
    "odradek/cli/records/sender.py": 1,  # the first partition for records without a key
    "odradek/cli/remote/command.py": 1,  # the names of restored segments
    "odradek/cli/remote/recovery.py": 1,  # the names of the pages of a rebuilt manifest
    "odradek/dev/children/child.py": 1,  # free ports
    "odradek/dev/faults/chaos.py": 1,
    "controller/zk/embedded/service.py": 1,
    "controller/zk/kazoo/connection.py": 1,  # the order of the servers
    "spark_jobs/connector/writing/sink.py": 1,  # an executor's task
    "spark_jobs/driver/checkpoint.py": 1,  # the id of a query
    "spark_jobs/tables/keys/memory.py": 1,  # the names of parts
    "spark_jobs/tables/formats/table.py": 2,  # tell apart the attempts and the notes of two runs
    # A sequence of its own, so that a sample disturbs nobody's draws.
    "broker/monitoring/metrics.py": 1,
}

CLOCK = {"broker/console/records/budget.py": 1, "timer/clock.py": 4}

USES = {"clock": CLOCK, "thread": THREADS, "chance": CHANCE, "source of chance": SOURCES}

LINES = 70
LONG = {
    "log.records._python_walk._walk": "the fields of a record unrolled: a call for each would double its time",
    "spark_jobs.decode.walk.walk_records": "the same loop for the compiler of loops, which LLVM makes one of",
}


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


def against_order(modules: dict[str, Module], package: str) -> set[tuple[str, str]]:
    """(importer, imported) of every import within a package of a later subpackage."""
    order = ORDERS[package].split()
    ranks = {
        name: order.index(name.removeprefix(f"{package}.").split(".")[0])
        for name in modules
        if name.startswith(f"{package}.")
    }
    return {
        (name, target)
        for name, rank in ranks.items()
        for target in modules[name].imports
        if ranks.get(target, 0) > rank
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

    @pytest.mark.parametrize("package", ORDERS)
    def test_subpackages_import_in_one_direction(self, package: str) -> None:
        assert against_order(product(), package) == set()

    @pytest.mark.parametrize("folder", LOOSE)
    def test_few_modules_are_loose(self, folder: str) -> None:
        loose = [path.name for path in (ROOT / folder).glob("*.py") if path.name != "__init__.py"]
        assert 0 < len(loose) <= LOOSE[folder]

    def test_loggers_are_named_explicitly(self) -> None:
        """Logger names are public: they have no `odradek.` prefix, and stay when a module moves."""
        assert [
            each.path for each in product().values() if "getLogger(__name__)" in (ROOT / each.path).read_text()
        ] == []

    def test_circles_of_files_are_those_that_are_known(self) -> None:
        found = {" ".join(sorted(circle)) for circle in circles(product())}
        known = {" ".join(sorted(circle)) for circle in CIRCLES}
        assert not found - known, "a new circle, or one that has other files than the list says"
        assert not known - found, "a circle that is gone has to leave the list"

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
        assert set(found) == set(LONG), found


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

    def test_an_import_against_the_order_of_the_broker_is_found(self) -> None:
        modules = parse(
            [
                ("broker/server/broker_server.py", "from odradek.broker.console import b"),
                ("broker/console/b.py", "if TYPE_CHECKING:\n    from odradek.broker.server.broker_server import A"),
            ]
        )
        assert against_order(modules, "broker") == {("broker.console.b", "broker.server")}

    def test_an_import_against_the_order_of_the_network_is_found(self) -> None:
        modules = parse(
            [
                ("network/protocol/a.py", "if TYPE_CHECKING:\n    from odradek.network.server.d import D"),
                ("network/tls/b.py", "def f():\n    from odradek.network.client import c"),
                ("network/client/c.py", "import odradek.network.tls.b"),
                ("network/server/d.py", "import odradek.network.protocol.a"),
            ]
        )
        assert against_order(modules, "network") == {
            ("network.protocol.a", "network.server.d"),
            ("network.tls.b", "network.client.c"),
        }

    def test_an_import_against_the_order_of_the_log_is_found(self) -> None:
        modules = parse(
            [
                ("log/records/a.py", "from odradek.log.files.b import B"),
                ("log/files/b.py", "import odradek.log.records.a"),
                ("log/cleaner/c.py", "def f():\n    from odradek.log.management import d"),
                ("log/management/d.py", "import odradek.log.cleaner.c"),
            ]
        )
        assert against_order(modules, "log") == {
            ("log.records.a", "log.files.b"),
            ("log.cleaner.c", "log.management.d"),
        }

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
            "from odradek.timer.chance import SystemChance as Dice\n"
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
            ("source of chance", "timer.chance.SystemChance"),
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

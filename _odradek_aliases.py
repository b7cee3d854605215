"""Earlier import names of Odradek's packages: `broker`, `log` and the others resolve to `odradek.broker` and so on.

An alias is the same module object as the real name, and applies only where the user has no module of that name.
ODRADEK_NO_ALIASES=1 turns these top-level names off. Earlier names below `odradek` hide nothing and always work.
`odradek.pth` calls `install` at every interpreter start, so this module imports nothing that is not loaded by then.
That is also before pytest could rewrite it, which it would warn of without this marker: PYTEST_DONT_REWRITE.
"""

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence
    from importlib.machinery import ModuleSpec
    from types import ModuleType
    from typing import Any

PACKAGES = frozenset({"broker", "controller", "log", "network", "spark_jobs", "timer"})

MOVED = {
    # Private, but pickles of `Fault`, `Record` and `SchemaRegistry` name them.
    "_fault": "_calls.fault",
    "_record": "_calls.values",
    "_schema_registry": "_calls.values",
    "_values": "_calls.values",
    # Private, but pickles of Spark's read options, readers and tasks name them.
    "spark_jobs._packing": "spark_jobs._reading.packing",
    "spark_jobs._remote.settings": "spark_jobs._settings.store",
    # Public.
    "broker.__main__": "__main__",
    "broker.admin.cures": "client.cures",
    "broker.admin.group_offsets": "client.group_offsets",
    "broker.admin.group_view": "client.group_view",
    "broker.admin.share_offsets": "client.share_offsets",
    "broker.admin.times": "client.times",
    "broker.admin.users": "client.users",
    "broker.cli": "cli",
    "broker.config.admin": "broker.admin.configs",
    "broker.config.reconfiguration": "broker.assembly.reconfiguration",
    "broker.config.wiring": "broker.assembly.configs",
    "broker.console.records.fetching": "_compat.console_fetching",
    "broker.container": "container",
    "broker.coordinator.internal_topic_names": "broker.internal_topic_names",
    "broker.dev": "dev",
    "broker.errors": "client.errors",
    "broker.fetching.fetch_contexts": "_compat.fetch_contexts",
    "broker.fetching.fetch_session": "_compat.fetch_session",
    "broker.fetching.replica_selector": "broker.replication._leader.replica_selector",
    "broker.fetching.standby": "_compat.standby",
    "broker.groups.consumer.timers": "broker.groups.timers",
    "broker.groups.wiring": "broker.assembly.groups",
    "broker.http.console": "broker.console",
    "broker.http.wiring": "broker.assembly.http",
    "broker.java_hash": "client.java_hash",
    "broker.logging.wiring": "broker.assembly.logging",
    "broker.quotas.quota_call": "broker.requests.quota_call",
    "broker.replication.action_queue": "broker.replication.waiting.action_queue",
    "broker.replication.awaited_followers": "broker.replication._leader.awaited_followers",
    "broker.replication.idle_reads": "_compat.idle_reads",
    "broker.replication.isr.changes": "broker.replication._leader.isr_changes",
    "broker.replication.leader_appender": "broker.replication._leader_appender",
    "broker.replication.partition_metrics": "broker.replication._health.partition_metrics",
    "broker.replication.partition_reads": "broker.replication._leader.partition_reads",
    "broker.replication.replica_selector": "broker.replication._leader.replica_selector",
    "broker.replication.replica_traffic": "broker.replication._throttling.replica_traffic",
    "broker.replication.throttle": "broker.replication._throttling.throttle",
    "broker.replication.waiting.purgatories": "broker.replication.purgatories",
    "broker.replication.wiring": "broker.assembly.replication",
    "broker.requests.action_queue": "broker.replication.waiting.action_queue",
    "broker.requests.authorization": "broker.security.authorization",
    "broker.requests.handlers": "broker.assembly.handlers",
    "broker.requests.inline_apis": "broker.assembly.inline_apis",
    "broker.security.acl_codes": "broker.requests.acl_codes",
    "broker.security.sasl.wiring": "broker.assembly.sasl",
    "broker.security.tokens.callers": "broker.requests.token_callers",
    "broker.security.tokens.wiring": "broker.assembly.tokens",
    "broker.telemetry.requests": "broker.requests.telemetry_sources",
    "broker.telemetry.wiring": "broker.assembly.telemetry",
    "broker.topics.wiring": "broker.assembly.topics",
    "broker.transactions.wiring": "broker.assembly.transactions",
    "broker.replication.waiting.delayed_fetch": "_compat.delayed_fetch",
    "broker.turns.commit_shapes": "_compat.commit_shapes",
    "broker.turns.fetch_shapes": "_compat.fetch_shapes",
    "broker.turns.produce_routes": "_compat.produce_routes",
    "cli._records.consuming.batches": "client.batches",
    "cli.acls": "cli._admin.acls",
    "cli.api_versions": "cli._admin.api_versions",
    "cli.bench": "cli._records.bench",
    "cli.bench_consume": "cli._records.bench_consume",
    "cli.bench_produce": "cli._records.bench_produce",
    "cli.brokers": "cli._replicas.brokers",
    "cli.client": "cli._connection.client",
    "cli.client_keys": "cli._connection.client_keys",
    "cli.client_settings": "cli._connection.client_settings",
    "cli.cluster": "cli._admin.cluster",
    "cli.config_changes": "cli._admin.config_changes",
    "cli.config_completion": "cli._admin.config_completion",
    "cli.config_entities": "cli._admin.config_entities",
    "cli.config_texts": "cli._terminal.config_texts",
    "cli.configs": "cli._admin.configs",
    "cli.consume": "cli._records.consume",
    "cli.consuming": "cli._records.consuming",
    "cli.cures": "client.cures",
    "cli.delete_records": "cli._admin.delete_records",
    "cli.dev": "cli._services.dev",
    "cli.dev_running": "cli._services.dev_running",
    "cli.elect_leaders": "cli._replicas.elect_leaders",
    "cli.errors": "client.errors",
    "cli.features": "cli._admin.features",
    "cli.get_offsets": "cli._admin.get_offsets",
    "cli.group_offsets": "client.group_offsets",
    "cli.group_view": "client.group_view",
    "cli.groups": "cli._groups.groups",
    "cli.health": "cli._admin.health",
    "cli.latencies": "cli._records.latencies",
    "cli.log": "cli._logs.log",
    "cli.log_decoders": "cli._logs.log_decoders",
    "cli.log_dirs": "cli._replicas.log_dirs",
    "cli.offset_import": "cli._groups.offset_import",
    "cli.offsets_csv": "cli._groups.offsets_csv",
    "cli.option_types": "cli._terminal.option_types",
    "cli.output": "cli._terminal.output",
    "cli.pipeline": "_compat.pipeline",
    "cli.presence": "cli._connection.presence",
    "cli.produce": "cli._records.produce",
    "cli.produce_input": "cli._records.produce_input",
    "cli.profile": "cli._connection.profile",
    "cli.profiles": "cli._connection.profiles",
    "cli.progress": "cli._terminal.progress",
    "cli.reassign": "cli._replicas.reassign",
    "cli.reassignment_files": "cli._replicas.reassignment_files",
    "cli.reassignment_throttles": "cli._replicas.reassignment_throttles",
    "cli.reassignments": "cli._replicas.reassignments",
    "cli.replica_directories": "cli._replicas.replica_directories",
    "cli.replica_sizes": "cli._replicas.replica_sizes",
    "cli.schema_options": "cli._records.schema_options",
    "cli.sender": "cli._records.sender",
    "cli.server": "cli._services.server",
    "cli.share_groups": "cli._groups.share_groups",
    "cli.signals": "cli._terminal.signals",
    "cli.suggestions": "cli._terminal.suggestions",
    "cli.table": "cli._terminal.table",
    "cli.topics": "cli._admin.topics",
    "cli.transactions": "cli._admin.transactions",
    "cli.typed_records": "cli._logs.typed_records",
    "cli.users": "cli._admin.users",
    "cli.yaml_text": "cli._terminal.yaml_text",
    "cli.zookeeper": "cli._services.zookeeper",
    "container_environment": "testing._environment",
    "container_handle": "testing._handle",
    "container_listeners": "testing._listeners",
    "container_waiting": "testing._handle",
    "dev.rolling": "cli.rolling",
    "dev.wait": "cli.wait",
    "env_file": "testing._env_file",
    "log.append_info": "_compat.appends",
    "log.appends": "_compat.appends",
    "log.earlier_batches": "log.producers.earlier_batches",
    "log.fetch_data": "log.partition.fetch_data",
    "log.files.producer_snapshot": "log.producers.producer_snapshot",
    "log.follower_appends": "log.partition.follower_appends",
    "log.group_appends": "_compat.appends",
    "log.leader_epoch": "log.partition.leader_epoch",
    "log.local_log": "log.partition.local_log",
    "log.management.recovery": "log.partition.recovery",
    "log.management.retention": "log.partition.retention",
    "log.offset_lookup": "log.partition.offset_lookup",
    "log.offset_metadata": "log.partition.offset_metadata",
    "log.partition.appends": "_compat.appends",
    "log.partition.truncation": "_compat.truncation",
    "log.partition_log": "log.partition.partition_log",
    "log.producer_entry": "log.producers.producer_entry",
    "log.producer_state": "log.producers.producer_state",
    "log.records.buffers": "_compat.buffers",
    "log.records.conversion_process": "log.partition.conversion_process",
    "log.records.down_conversion": "log.partition.down_conversion",
    "log.truncation": "_compat.truncation",
    "log.unstable_transactions": "log.producers.unstable_transactions",
    "network.client.cluster_balance": "client.cluster_balance",
    "network.oauth.http": "network.http_client",
    "network.sasl.clients": "network.client._mechanisms",
    "network.schemas": "schemas",
    "network.server.file_range": "network.protocol._file_range",
    "spark_jobs.batch": "spark_jobs._reading.batch",
    "spark_jobs.compiled": "spark_jobs._loops.compiled",
    "spark_jobs.connection": "spark_jobs._settings.connection",
    "spark_jobs.effectively_once": "spark_jobs._writing.effectively_once",
    "spark_jobs.group_offsets": "spark_jobs._offsets.group_offsets",
    "spark_jobs.jobs.batches": "spark_jobs._driver.batches",
    "spark_jobs.jobs.checkpoint": "spark_jobs._driver.checkpoint",
    "spark_jobs.jobs.connect_files": "spark_jobs._driver.connect_files",
    "spark_jobs.jobs.delta": "spark_jobs.tables.delta",
    "spark_jobs.jobs.html": "spark_jobs.jobs._html",
    "spark_jobs.jobs.session": "spark_jobs._driver.session",
    "spark_jobs.loop_compiler": "spark_jobs._loops.loop_compiler",
    "spark_jobs.options": "spark_jobs._settings.options",
    "spark_jobs.planning": "spark_jobs._offsets.planning",
    "spark_jobs.position": "spark_jobs._offsets.position",
    "spark_jobs.producer": "spark_jobs._writing.producer",
    "spark_jobs.pushdown": "spark_jobs._reading.pushdown",
    "spark_jobs.resolve": "spark_jobs._offsets.resolve",
    "spark_jobs.row_filter": "spark_jobs._reading.row_filter",
    "spark_jobs.save_mode": "spark_jobs._pyspark.save_mode",
    "spark_jobs.schemas.avro_hazards": "schemas.avro_hazards",
    "spark_jobs.schemas.decimals": "schemas.decimals",
    "spark_jobs.schemas.json_references": "schemas.json_references",
    "spark_jobs.schemas.protobuf_files": "schemas.protobuf_files",
    "spark_jobs.schemas.protobuf_imports": "schemas.protobuf_imports",
    "spark_jobs.schemas.registry": "schemas.registry",
    "spark_jobs.segment_files": "spark_jobs._reading.segment_files",
    "spark_jobs.sink": "spark_jobs._writing.sink",
    "spark_jobs.stream": "spark_jobs._reading.stream",
    "spark_jobs.tasks": "spark_jobs._reading.tasks",
    "spark_jobs.topic_pattern": "network.java_regex.pattern",
    "spark_jobs.transaction": "client.transaction",
    "spark_jobs.write_options": "spark_jobs._settings.write_options",
}
"""Released modules and packages that have moved: the earlier name and the current one, both below `odradek`.

A key begins with the current name of its parent package: `broker.cli.errors` is listed as `cli.errors`.
"""

# Importing `odradek` adds the finder for the names below it; only `install` enables the top-level names.
_installed = False
# Entries of sys.path whose top-level packages are Odradek's own: a checkout, or the zip for Spark.
_own_entries: set[str] = set()
# The own spec of each module that has an alias.
_real_specs: "dict[str, ModuleSpec | None]" = {}


def install() -> None:
    """Enable the aliases. The finder goes first: Python's own would load `broker.api` again as a second module."""
    global _installed
    _installed = True
    if AliasFinder not in sys.meta_path:
        sys.meta_path.insert(0, AliasFinder)


def _turned_off() -> bool:
    """Read at each import, so that a program can set the variable itself."""
    return os.environ.get("ODRADEK_NO_ALIASES", "").strip().lower() not in ("", "0", "false", "no", "off")


def redirect(name: str, init_file: str) -> None:
    """Called by a package of Odradek's that was found under its top-level name: repeats the import without it."""
    install()
    _own_entries.add(os.path.realpath(os.path.dirname(os.path.dirname(init_file))))
    del sys.modules[name]
    if _turned_off() and _users_module(name, None) is None:
        raise ModuleNotFoundError(f"No module named {name!r}", name=name)
    __import__(name)


def current_name(name: str) -> str:
    """The full name of the module that was released as `name`."""
    current = ""
    for part in name.split("."):
        current = f"{current}.{part}" if current else part
        current = MOVED.get(current, current)
    return f"odradek.{current}"


class AliasFinder:
    """The entry in `sys.meta_path`. It runs under the global import lock, where an import could deadlock."""

    @staticmethod
    def find_spec(name: str, path: "Sequence[str] | None" = None, target: object = None) -> "ModuleSpec | None":
        top, _, rest = name.partition(".")
        if top == "odradek":
            # `from broker.cli import errors` asks for a moved module by the real name of its earlier package.
            return _alias(name, current_name(rest)) if rest and current_name(rest) != name else None
        if top not in PACKAGES or not _installed:
            return None
        parent = sys.modules.get(name.rpartition(".")[0])
        if getattr(parent, "__name__", "").startswith("odradek."):
            return _alias(name, current_name(name))
        if rest and not _is_namespace(getattr(parent, "__spec__", None)):
            return None
        # A directory without `__init__.py`, such as `log/` or `tests/broker/`, hides only the names that it has.
        return _users_module(name, path) or (None if _turned_off() else _alias(name, current_name(name)))


class AliasLoader:
    """Hands out the real module, so that no thread sees a second one."""

    def __init__(self, real: "ModuleSpec") -> None:
        self._name = real.name
        self._loader: Any = real.loader

    def create_module(self, spec: "ModuleSpec") -> "ModuleType":
        __import__(self._name)
        module = sys.modules[self._name]
        _real_specs.setdefault(self._name, module.__spec__)
        return module

    def exec_module(self, module: "ModuleType") -> None:
        """The import system has overwritten the spec with that of the alias."""
        module.__spec__ = _real_specs[self._name]

    def get_code(self, name: str) -> "Any":
        """For `python -m`."""
        return self._loader.get_code(self._name)

    def get_data(self, path: str) -> "Any":
        return self._loader.get_data(path)


def _alias(name: str, real_name: str) -> "ModuleSpec | None":
    real = _find_below_parents(real_name)
    if real is None:
        return None
    spec = type(real)(name, AliasLoader(real), origin=real.origin)  # type: ignore[arg-type]
    spec.submodule_search_locations = real.submodule_search_locations
    spec.has_location = real.has_location
    return spec


def _find_below_parents(name: str) -> "ModuleSpec | None":
    """Like `importlib.util.find_spec`, but without importing the parent packages."""
    parent = name.rpartition(".")[0]
    if not parent:
        return _find(name, None)
    path = getattr(sys.modules.get(parent), "__path__", None)
    if path is None:
        path = getattr(_find_below_parents(parent), "submodule_search_locations", None)
    return None if path is None else _find(name, path)


def _find(name: str, path: "Sequence[str] | None", entries: "Sequence[str] | None" = None) -> "ModuleSpec | None":
    """Ask the other finders; `entries` take the place of `sys.path`."""
    for finder in sys.meta_path:
        if finder is not AliasFinder and hasattr(finder, "find_spec"):
            searches_sys_path = path is None and getattr(finder, "__name__", "") == "PathFinder"
            if spec := finder.find_spec(name, entries if searches_sys_path else path):
                return spec
    return None


def _users_module(name: str, path: "Sequence[str] | None") -> "ModuleSpec | None":
    entries = [each for each in sys.path if isinstance(each, str) and os.path.realpath(each) not in _own_entries]
    spec = _find(name, path, entries)
    if spec is not None and _is_namespace(spec) and all(map(_is_leftover, spec.submodule_search_locations or ())):
        return None
    return spec


def _is_namespace(spec: "ModuleSpec | None") -> bool:
    return spec is not None and spec.origin is None and spec.submodule_search_locations is not None


def _is_leftover(directory: str) -> bool:
    """Whether it has nothing but cached bytecode, as an upgrade from an earlier release can leave it."""
    files = (names for place, _, names in os.walk(directory) if os.path.basename(place) != "__pycache__")
    return os.path.isdir(directory) and not any(files)

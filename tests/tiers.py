"""Which command runs which test. Every test belongs to exactly one tier and one suite.

- Default: `make test`. These tests need only Python, and no root.
- System: CI adds these. They need a system package, Apache Kafka or git history, or take long.
- Long: `make test-long` runs all others. They have both markers, `system` and `long`.

`tests/tiers.toml` gives each test its tier, with three exceptions. A test is long if it has that marker or is Apache
Kafka's half of a contract test (`on_kafka`). It is also long if the table puts it into the default tier although it
needs more than Python: it is marked `system`, or has a parameter or fixture that stands for Apache Kafka. A default
test runs on Apache ZooKeeper only in the system tier.
"""

import functools
import tomllib

import pytest

from tests.support.paths import ROOT

TIERS = DEFAULT, SYSTEM, LONG = "default", "system", "long"

LISTED = tomllib.loads((ROOT / "tests" / "tiers.toml").read_text(encoding="utf-8"))
_TIER_BY_START = {"": DEFAULT} | {start: tier for tier in TIERS for start in LISTED[tier]}

_MIXED = (
    "asked_elsewhere", "dynamic_passwords", "group_configs_mixed", "group_handover", "group_moves", "in_force",
    "kerberos_mixed", "log_dir_moves", "mixed_controllers", "mixed_permissions", "oauth_clients", "reassignment",
    "reauthentication", "replication", "replication_throttle", "rolling_replacement", "sasl_mixed", "tls_mixed",
    "topic_deletion", "transaction_moves", "znodes", "zookeeper_login", "zookeeper_tls",
)  # fmt: skip
TABLE_SUITE = ("contract", "copies", "history", "options", "recovery", "slips", "standalone")
SUITE_BY_FILE = {
    **{f"cluster/test_{name}.py": "mixed" for name in _MIXED},
    "cluster/test_benchmarks.py": "benchmarks",
    **{f"spark/test_table_{name}.py": "spark-tables" for name in TABLE_SUITE},
}
"""The files whose suite is not named after their folder."""

SHARING_FIXTURES = {
    **{f"spark/test_{name}.py": "Spark session" for name in ("batch", "sink", "stream")},
    **{f"contract/test_{name}.py": "Kafka with ACLs" for name in ("acl_matrix", "acls", "quotas")},
    **{f"docker/test_{name}.py": "Docker engine" for name in ("cluster", "spark_kubernetes")},
    **{f"kubernetes/test_{name}.py": "Kubernetes" for name in ("chart", "image")},
}
"""Files that run on one worker: the JVM of their session fixture starts once, and no two Docker engines meet."""

ON_BOTH_BROKERS = (
    "contract/",
    "clients/test_consumer_protocol.py",
    "cluster/test_brokers_away.py",
    "cluster/test_followers_paused.py",
    "cluster/test_log_directories.py",
    "cluster/test_repeated_batches.py",
    "faults/test_lossy_network.py",
)
"""Where the parameter "kafka" means that no broker of ours takes part."""

_PORTABLE = (
    "own_client/", "container/", "contract/", "differential/", "installation/", "registry/", "simulation/",
    "site/", "unit/", "clients/test_client_settings.py", "clients/test_groups.py", "clients/test_groups_command.py",
    "clients/test_no_tracebacks.py", "clients/test_offsets_csv.py", "clients/test_schemas_page.py",
    "cluster/test_brokers_lost.py", "cluster/test_cluster_helpers.py", "cluster/test_controller.py",
    "cluster/test_dev_detached.py", "cluster/test_followers_paused.py", "cluster/test_injected_faults.py",
    "cluster/test_kafka_container.py", "cluster/test_readme.py", "cluster/test_scrub.py", "faults/test_restart.py",
    "spark/decoders/", "spark/test_batch.py", "spark/test_sink.py",
)  # fmt: skip
_NOT_PORTABLE = (
    "differential/test_live.py",
    "simulation/real/test_planted_faults.py",
    "simulation/tiered/test_mutants.py",
    "site/test_start.py",
)
"""The suite `macos` runs the default tier, and the tests of `_PORTABLE` without these that need only Python."""

_KAFKA_PARAMETERS = {"kafka", "kafka-4", "apache"}
_KAFKA_FIXTURES = {"secured", "apache"}

running = None
"""The test that is being run; None outside pytest."""


def mark(item, path):
    """Give a collected test the markers of its tier. `path` is its file's, below `tests/`."""
    parameters = item.callspec.params if hasattr(item, "callspec") else {}
    is_unit = path.startswith("unit/")
    is_on_kafka = not is_unit and not _KAFKA_PARAMETERS.isdisjoint(map(str, parameters.values()))
    if path.startswith(ON_BOTH_BROKERS):
        item.add_marker("contract")
        if is_on_kafka:
            item.add_marker("on_kafka")
            item.add_marker(LONG)
    if "cluster_without_kafka4" in item.fixturenames:
        item.add_marker("without_kafka4")
    needs_kafka = is_on_kafka or not (is_unit or _KAFKA_FIXTURES.isdisjoint(item.fixturenames))
    name = f"{path}::{item.name}"
    tier = next(tier for start, tier in _entries_for(path) if name.startswith(start))
    is_long, needs_more = item.get_closest_marker(LONG), needs_kafka or item.get_closest_marker(SYSTEM)
    is_portable = tier == DEFAULT or (path.startswith(_PORTABLE) and path not in _NOT_PORTABLE)
    if is_portable and not (is_long or needs_more):
        item.add_marker("portable")
    if is_long or (tier == DEFAULT and needs_more):
        tier = LONG
    elif tier == DEFAULT and parameters.get("zookeeper") == "java":
        tier = SYSTEM
    for marker in TIERS[1 : TIERS.index(tier) + 1]:
        item.add_marker(marker)


@functools.cache
def _entries_for(path):
    """The entries that can decide for a test of this file or folder, the longest first."""
    own = max(filter(path.startswith, _TIER_BY_START), key=len)
    starts = {own, *(start for start in _TIER_BY_START if start.startswith(path))}
    return [(start, _TIER_BY_START[start]) for start in sorted(starts, key=len, reverse=True)]


def listed_for(path):
    """The tiers that the table gives to the tests of a file, or of a folder with its final slash."""
    return {tier for _, tier in _entries_for(path)}


def lowest_tier(path):
    """The quickest tier that a test of a file or folder can have."""
    return min(listed_for(path), key=TIERS.index)


def unmatched(path, names):
    """The entries that name a case of a test in this file, but match none of the file's tests."""
    cases = (start for start, _ in _entries_for(path) if "[" in start)
    return [start for start in cases if not any(f"{path}::{name}".startswith(start) for name in names)]


def tier_of(item):
    """The tier that the markers of a collected test give it."""
    return next((tier for tier in (LONG, SYSTEM) if item.get_closest_marker(tier)), DEFAULT)


def suite_of(path):
    """The suite of a file below `tests/`."""
    return SUITE_BY_FILE.get(path, path.partition("/")[0])


def check_system(prerequisite):
    """Fails a test of the default tier, even on a machine that has the prerequisite."""
    if running is not None and running.get_closest_marker(SYSTEM) is None:
        pytest.fail(f"this test needs {prerequisite}: mark it `system`, or list it in tests/tiers.toml", pytrace=False)

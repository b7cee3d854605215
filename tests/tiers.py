"""Which command runs which test. Every test belongs to exactly one tier and one suite.

- Default: `make test`. Needs only Python, and no root.
- System: `make test-system`, and CI. Needs a system package, Apache Kafka or git history, or takes long.
- Long: `make test-long`. The system tests that CI has no time for; they have both markers, `system` and `long`.

A test is `system` by its own marker, by `BY_PATH`, or by a parameter or fixture that stands for Apache Kafka.
It is `long` by its own marker, by `SYSTEM_OR_LONG`, or as Apache Kafka's half of a contract test (`on_kafka`).
"""

import pytest

DEFAULT, SYSTEM, LONG = "default", "system", "long"

BY_PATH = {
    "applications/": SYSTEM,
    "campaign/": SYSTEM,
    "campaign/test_checker.py": DEFAULT,
    "campaign/test_production_checks.py": DEFAULT,
    "clients/": SYSTEM,
    "clients/test_client_settings.py": DEFAULT,
    "clients/test_groups.py": DEFAULT,
    "clients/test_groups_command.py": DEFAULT,
    "clients/test_no_tracebacks.py": DEFAULT,
    "clients/test_schemas_page.py": DEFAULT,
    "clients/test_offsets_csv.py": DEFAULT,
    "clients/test_transactional_offsets.py": DEFAULT,
    "cluster/": SYSTEM,
    "cluster/test_brokers_lost.py": DEFAULT,
    "cluster/test_cluster_helpers.py": DEFAULT,
    "cluster/test_controller.py": DEFAULT,
    "cluster/test_dev_detached.py": DEFAULT,
    "cluster/test_followers_paused.py": DEFAULT,
    "cluster/test_injected_faults.py": DEFAULT,
    "cluster/test_kafka_container.py": DEFAULT,
    "cluster/test_readme.py": DEFAULT,
    "cluster/test_scrub.py": DEFAULT,
    "console/": SYSTEM,
    "differential/test_live.py": SYSTEM,
    "docker/": SYSTEM,
    "faults/": SYSTEM,
    "faults/test_restart.py": DEFAULT,
    "fuzz/": SYSTEM,
    "operations/": SYSTEM,
    "reference/": SYSTEM,
    "simulation/real/test_planted_faults.py": SYSTEM,
    "simulation/tiered/test_mutants.py": SYSTEM,
    "site/test_start.py": SYSTEM,
    "spark/": SYSTEM,
    "spark/decoders/": DEFAULT,
    "spark/test_batch.py": DEFAULT,
    "spark/test_sink.py": DEFAULT,
    "tiering/": SYSTEM,
    "zookeeper/": SYSTEM,
}
"""Below `tests/`; the longest match decides, and a path without one is in the default tier."""

SYSTEM_OR_LONG = {
    "applications/": LONG,
    "campaign/test_production.py": LONG,
    "clients/": LONG,
    "clients/test_consumer_protocol_off.py": SYSTEM,
    "clients/test_kafka4_defaults.py": SYSTEM,
    "cluster/": LONG,
    "cluster/test_consume_protocols.py": SYSTEM,
    "cluster/test_features.py": SYSTEM,
    "cluster/test_hung_disks.py::test_requests_of_the_same_turn": SYSTEM,
    "cluster/test_hung_disks.py::test_a_leaders_disk_hangs[2]": SYSTEM,
    "cluster/test_lost_data.py::test_all_are_killed_and_the_empty_one_returns_first": SYSTEM,
    "cluster/test_plans_during_reassignment.py": SYSTEM,
    "cluster/test_pytest_markers.py": SYSTEM,
    "cluster/test_rolling_replacement.py": SYSTEM,
    "cluster/test_share_group_failover.py": SYSTEM,
    "cluster/test_upgrade.py": SYSTEM,
    "cluster/test_upgrade.py::test_a_rolling_upgrade_loses_no_acknowledged_record[b436027]": LONG,
    "cluster/test_upgrade.py::test_a_rolling_upgrade_loses_no_acknowledged_record[a8363a9]": LONG,
    "cluster/test_upgrade.py::test_the_registry_keeps_its_schemas_settings_and_ids[a8363a9]": LONG,
    "cluster/test_upgrade.py::test_the_registry_keeps_its_schemas_settings_and_ids[3dfb127]": LONG,
    "contract/": LONG,
    "contract/test_acl_matrix.py": SYSTEM,
    "contract/test_client_kcat.py": SYSTEM,
    "differential/": LONG,
    "docker/": LONG,
    "faults/": LONG,
    "faults/test_broker_kill.py": SYSTEM,
    "fuzz/": LONG,
    "fuzz/test_parsers.py": SYSTEM,
    "installation/": LONG,
    "installation/test_previous_release.py::test_every_name_method_and_parameter_is_kept[88e100b]": SYSTEM,
    "operations/": LONG,
    "reference/": LONG,
    "registry/test_security.py": LONG,
    "simulation/real/test_planted_faults.py": LONG,
    "simulation/tiered/test_mutants.py": LONG,
    "site/": LONG,
    "spark/": LONG,
    "spark/histories/": SYSTEM,
    "spark/test_stream.py": SYSTEM,
    "spark/test_stream.py::test_a_kill_in_the_first_batches": LONG,
    "tiering/": LONG,
    "tiering/test_tasks.py": SYSTEM,
    "zookeeper/": LONG,
}
"""For tests outside the default tier, by the start of `file::test`. The longest match decides; without one, system."""

_MIXED = (
    "asked_elsewhere", "dynamic_passwords", "group_configs_mixed", "group_handover", "group_moves", "in_force",
    "kerberos_mixed", "log_dir_moves", "mixed_controllers", "mixed_permissions", "oauth_clients", "reassignment",
    "reauthentication", "replication", "replication_throttle", "rolling_replacement", "sasl_mixed", "tls_mixed",
    "topic_deletion", "transaction_moves", "znodes", "zookeeper_login", "zookeeper_tls",
)  # fmt: skip
TABLE_SUITE = ("contract", "history", "options", "recovery", "slips", "standalone")
SUITE_BY_FILE = {
    **{f"cluster/test_{name}.py": "mixed" for name in _MIXED},
    "cluster/test_benchmarks.py": "benchmarks",
    **{f"spark/test_table_{name}.py": "spark-tables" for name in TABLE_SUITE},
}
"""The files whose suite is not named after their folder."""

SHARING_FIXTURES = {
    **{f"spark/test_{name}.py": "Spark session" for name in ("batch", "sink", "stream")},
    **{f"contract/test_{name}.py": "Kafka with ACLs" for name in ("acl_matrix", "acls", "quotas")},
}
"""Files that run on one worker, so that the JVM of their session fixture starts once."""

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

_KAFKA_PARAMETERS = {"kafka", "kafka-4", "apache"}
_KAFKA_FIXTURES = {"secured", "apache"}

running = None
"""The test that is being run; None outside pytest."""


def mark(item, path):
    """Give a collected test the markers of its tier. `path` is its file's, below `tests/`."""
    parameters = item.callspec.params.values() if hasattr(item, "callspec") else ()
    is_on_kafka = not path.startswith("unit/") and not _KAFKA_PARAMETERS.isdisjoint(map(str, parameters))
    if path.startswith(ON_BOTH_BROKERS):
        item.add_marker("contract")
        if is_on_kafka:
            item.add_marker("on_kafka")
            item.add_marker(LONG)
    if "cluster_without_kafka4" in item.fixturenames:
        item.add_marker("without_kafka4")
    needs_kafka = is_on_kafka or not _KAFKA_FIXTURES.isdisjoint(item.fixturenames)
    if needs_kafka or _longest_match(BY_PATH, path) == SYSTEM or tier_of(item) != DEFAULT:
        item.add_marker(SYSTEM)
        if _longest_match(SYSTEM_OR_LONG, f"{path}::{item.name}") == LONG:
            item.add_marker(LONG)


def _longest_match(table, name):
    return table.get(max(filter(name.startswith, table), key=len, default=""))


def tier_of(item):
    """The tier that the markers of a collected test give it."""
    return next((tier for tier in (LONG, SYSTEM) if item.get_closest_marker(tier)), DEFAULT)


def suite_of(path):
    """The suite of a file below `tests/`."""
    return SUITE_BY_FILE.get(path, path.partition("/")[0])


def check_system(prerequisite):
    """Fails a test of the default tier, even on a machine that has the prerequisite."""
    if running is not None and running.get_closest_marker(SYSTEM) is None:
        pytest.fail(f"this test needs {prerequisite}: mark it with @pytest.mark.system", pytrace=False)

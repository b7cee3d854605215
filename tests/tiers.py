"""Which command runs which test. Every test belongs to exactly one tier.

- No marker: `make test`. Needs only Python, and no root.
- `system`: `make test-system`. Needs a system package, Apache Kafka or git history, or takes long.
- `on_kafka`: `make contract`. Apache Kafka's half of a test that runs on both brokers; it checks the test.

A test is `system` by its own marker, by the table below, or by a parameter or fixture that stands for Apache Kafka.
"""

import pytest

DEFAULT, SYSTEM = "default", "system"

BY_PATH = {
    "campaign/": SYSTEM,
    "campaign/test_checker.py": DEFAULT,
    "campaign/test_production_checks.py": DEFAULT,
    "clients/": SYSTEM,
    "clients/test_client_settings.py": DEFAULT,
    "clients/test_groups.py": DEFAULT,
    "clients/test_groups_command.py": DEFAULT,
    "clients/test_schemas_page.py": DEFAULT,
    "clients/test_offsets_csv.py": DEFAULT,
    "clients/test_transactional_offsets.py": DEFAULT,
    "cluster/": SYSTEM,
    "cluster/test_brokers_lost.py": DEFAULT,
    "cluster/test_controller.py": DEFAULT,
    "cluster/test_followers_paused.py": DEFAULT,
    "cluster/test_kafka_container.py": DEFAULT,
    "cluster/test_readme.py": DEFAULT,
    "console/": SYSTEM,
    "docker/": SYSTEM,
    "faults/": SYSTEM,
    "faults/test_restart.py": DEFAULT,
    "fuzz/": SYSTEM,
    "operations/": SYSTEM,
    "reference/": SYSTEM,
    "simulation/real/test_planted_faults.py": SYSTEM,
    "site/test_start.py": SYSTEM,
    "spark/": SYSTEM,
    "spark/test_batch.py": DEFAULT,
    "spark/test_sink.py": DEFAULT,
    "zookeeper/": SYSTEM,
}
"""Below `tests/`; the longest match decides, and a path without one is in the default tier."""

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
    listed = BY_PATH.get(max(filter(path.startswith, BY_PATH), key=len, default=""))
    if listed == SYSTEM or is_on_kafka or not _KAFKA_FIXTURES.isdisjoint(item.fixturenames):
        item.add_marker(SYSTEM)


def check_system(prerequisite):
    """Fails a test of the default tier, even on a machine that has the prerequisite."""
    if running is not None and running.get_closest_marker(SYSTEM) is None:
        pytest.fail(f"this test needs {prerequisite}: mark it with @pytest.mark.system", pytrace=False)

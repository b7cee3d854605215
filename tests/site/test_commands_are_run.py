"""Every page with commands of `odradek` has a test that runs them, or a reason for none."""

from __future__ import annotations

import pytest

from tests.site.test_site import PAGES, commands_in
from tests.support.paths import ROOT

GUIDE = "tests/operations/test_pages.py::test_"
REFERENCE = "tests/operations/test_reference_pages.py::test_commands"
ZOOKEEPER = "tests/operations/test_reference_pages.py::test_zookeeper_of_one_node"
STANDBY = "tests/cluster/test_standby_pages.py::test_"
SECURITY = "tests/operations/test_security_page.py::test_from_nothing_to_scram"

RUN = {
    "CHANGELOG.md": "tests/operations/test_upgrading.py::test_upgrading",
    "docs/monitoring/health.md": "tests/cluster/test_zookeeper_health.py::test_the_command_of_the_manual",
    "docs/monitoring/clients.md": "tests/cluster/test_on_call.py::test_who_is_filling_the_disk",
    "docs/monitoring/client-telemetry.md": REFERENCE,
    "docs/kafka/kafka-4.md": "tests/cluster/test_features.py::test_the_commands_of_the_manual",
    "docs/kafka/migration.md": "tests/cluster/test_migrate_live.py::test_each_group_reads_each_record_once",
    "docs/monitoring/logging.md": REFERENCE,
    "docs/operations/backup-and-restore.md": GUIDE + "backup_and_restore",  # and tests/cluster/test_backup.py
    "docs/operations/bad-records.md": STANDBY + "bad_records",
    "docs/operations/cluster-file.md": "tests/cluster/test_apply_rollouts.py::test_the_page",
    "docs/operations/full-disk.md": GUIDE + "full_disk",
    "docs/operations/growing-and-shrinking.md": GUIDE + "growing_and_shrinking",
    "docs/operations/installation.md": GUIDE + "installation",
    "docs/operations/lost-site.md": STANDBY + "lost_site",
    "docs/operations/lost-zookeeper.md": GUIDE + "lost_zookeeper",
    "docs/operations/moving-partitions.md": GUIDE + "moving_partitions",
    "docs/operations/processes.md": GUIDE + "processes",
    "docs/operations/replacing-a-broker.md": GUIDE + "replacing_a_broker",
    "docs/operations/standby.md": STANDBY + "standby",
    "docs/operations/stuck-consumer.md": "tests/cluster/test_on_call.py::test_stuck_consumer",
    "docs/operations/storage-recovery.md": GUIDE + "storage_recovery",  # and tests/tiering/test_recoveries.py
    "docs/operations/rolling-restart.md": GUIDE + "rolling_restart",
    "docs/operations/tiered-storage.md": "tests/tiering/test_switches.py::test_the_set_up_of_the_manual",
    "docs/operations/upgrading.md": "tests/operations/test_upgrading.py::test_upgrading",
    "docs/command-line/produce-and-consume.md": "tests/operations/test_command_line_pages.py::test_produce_and_consume",
    "docs/command-line/copy.md": "tests/operations/test_command_line_pages.py::test_copy",
    "docs/command-line/files.md": "tests/operations/test_command_line_pages.py::test_files",
    "docs/command-line/schemas.md": "tests/clients/test_schemas_page.py::test_the_page",
    "docs/frames/README.md": "tests/installation/test_data_frames.py::test_the_page",
    "docs/registry/README.md": "tests/registry/test_serializers.py::test_the_first_steps_of_the_page",
    "docs/security/README.md": "tests/cluster/test_dev_secure.py::test_the_first_steps_of_the_page",
    "docs/security/acls.md": REFERENCE,
    "docs/security/quotas.md": REFERENCE,
    "docs/security/sasl.md": SECURITY,
    "docs/security/tls.md": "tests/cluster/test_machine_commands.py::test_the_pages_reload_renews_every_port",
    "docs/spark/cluster.md": "tests/spark/test_cluster_pages.py::test_deployment",
    "docs/spark/jobs.md": "tests/spark/test_cluster_pages.py::test_job",
    "docs/spark/typed-writes.md": "tests/spark/test_typed_pipeline.py::test_the_commands_give_the_pipeline_a_total",
    "docs/start/command-line.md": "tests/cluster/test_readme.py::test_the_tour",
    "docs/start/faults.md": "tests/cluster/test_dev_detached.py::test_the_events_are_commands",
    "docs/start/switching.md": "tests/site/test_start.py::test_switching",
    "docs/start/schemas.md": "tests/site/test_start.py::test_schemas",
    "docs/registry/command-line.md": "tests/registry/test_schemas_command.py::test_the_page",
    "docs/start/spark.md": "tests/site/test_start.py::test_spark",
    "docs/start/work-queue.md": "tests/site/test_start.py::test_the_work_queue",
    "docs/operations/zookeeper.md": ZOOKEEPER,
}

NOT_RUN = {
    "docs/monitoring/console.md": "tests/console/test_exactness.py runs it with its own topics and export",
    "docs/spark/archive.md": "tests/spark/test_archive_restore.py and test_delta.py run them with their own topics",
    "docs/spark/change-data.md": "tests/spark/test_change_data.py runs them with its own topics",
    "docs/spark/mirror.md": "tests/spark/test_mirror.py runs them with its own clusters",
    "docs/spark/tables.md": "tests/spark/test_table.py and table_cases.py run them with their own topics",
    "docs/spark/writing.md": "tests/contract/test_spark_aborts.py runs it with its own topic",
    "docs/start/install.md": "they are for PowerShell; tests/windows/native runs `odradek dev` without it",
}


def test_no_page_is_forgotten() -> None:
    assert RUN.keys() & NOT_RUN.keys() == set()
    assert RUN.keys() | NOT_RUN.keys() == {str(page.relative_to(ROOT)) for page in PAGES if any(commands_in(page))}


@pytest.mark.parametrize("page", RUN)
def test_its_test_is_there(page: str) -> None:
    file, _, test = RUN[page].partition("::")
    assert f"\ndef {test}(" in (ROOT / file).read_text(encoding="utf-8")

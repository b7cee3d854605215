"""Spark's reader of segments beside a journal that no broker has replayed."""

import pytest

from odradek.spark_jobs.connector.reading import segment_files
from tests.unit.log.management.manager_harness import A0
from tests.unit.log.recovery.test_journal_replay import crashed as crashed
from tests.unit.log.recovery.test_journal_replay import small_journal as small_journal


def test_spark_refuses_a_directory_that_lacks_records(crashed):
    with pytest.raises(segment_files.SegmentsError, match="start and stop its broker first"):
        segment_files.partition_directories([str(crashed.log_dir)])
    crashed.start()
    assert segment_files.partition_directories([str(crashed.log_dir)]) == {A0: [crashed.directory]}

"""The settings that a restore takes from an archive's catalog."""

from odradek.cluster_file.translation import CENTURY_MS
from odradek.spark_jobs.jobs.backup.catalog import Topic
from odradek.spark_jobs.jobs.backup.restored_topics import restored_settings

OWN = {"flush.messages": str(2**63 - 1), "message.format.version": "2.8"}


def test_an_older_catalog_is_translated():
    archived = Topic("id", None, 1, OWN, [], {"delete.retention.ms": "-1", "retention.ms": "604800000"})
    assert restored_settings(archived) == ({"delete.retention.ms": CENTURY_MS}, {})


def test_a_policy_that_keeps_everything_overrides_the_default_week():
    archived = Topic("id", None, 1, {"cleanup.policy": "none"}, [], {"retention.ms": "604800000"})
    assert restored_settings(archived).retention("retention.ms") is None


def test_a_catalog_of_this_release_means_what_it_says():
    assert restored_settings(Topic("id", None, 1, OWN, [], is_translated=True)).own == OWN

"""Partitions that are loaded and dropped."""

import pytest

from odradek.broker.coordinators.coordinator_log import Batch
from tests.support.groups import PARTITIONS, Coordinator


def test_a_broken_log_leaves_the_groups_without_a_coordinator(caplog: pytest.LogCaptureFixture) -> None:
    class BrokenLog(type(Coordinator().log)):  # type: ignore[misc]
        def read(self, partition: int, buffer_bytes: int) -> list[Batch]:
            raise OSError("the disk is gone")

    coordinator = Coordinator(BrokenLog(PARTITIONS))
    assert "could not be loaded" in caplog.text
    assert coordinator.admin.describe_group("g").error.name == "NOT_COORDINATOR"


def test_loads_and_unloads_with_older_epochs_are_ignored() -> None:
    coordinator = Coordinator()
    coordinator.commit({"t-0": 1})
    coordinator.elect(5)
    assert coordinator.committed() == {"t-0": 1}
    # It led all the time: what an older epoch ended is over.
    coordinator.resign(4)
    assert coordinator.committed() == {"t-0": 1}
    coordinator.resign(7)
    coordinator.elect(6)
    assert coordinator.admin.describe_group("g").error.name == "NOT_COORDINATOR"
    coordinator.elect(8)
    coordinator.resign(7)
    assert coordinator.committed() == {"t-0": 1}
    coordinator.resign(None)
    assert coordinator.admin.describe_group("g").error.name == "NOT_COORDINATOR"


def test_a_failed_load_is_tried_again_while_the_partition_is_led() -> None:
    class RepairedLog(type(Coordinator().log)):  # type: ignore[misc]
        is_damaged = True

        def read(self, partition: int, buffer_bytes: int) -> list[Batch]:
            if self.is_damaged:
                raise OSError("damaged")
            return super().read(partition, buffer_bytes)

    led, resigned = Coordinator(RepairedLog(PARTITIONS)), Coordinator(RepairedLog(PARTITIONS))
    resigned.resign(None)
    for coordinator in (led, resigned):
        coordinator.advance(2_000)
        coordinator.log.is_damaged = False
        coordinator.advance(15_000)
    led.commit({"t-0": 1})
    assert led.committed() == {"t-0": 1}
    assert resigned.admin.describe_group("g").error.name == "NOT_COORDINATOR"

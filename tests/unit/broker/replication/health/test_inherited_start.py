"""What an upgraded broker makes of a log start offset that Kafka or an early release has left."""

import pytest

from odradek.broker.replication.health.doubts import _inherit_start
from odradek.log.deletion.retention import delete_old_segments
from odradek.log.partition.local.background import DELAY_MS
from tests.unit.log.deletion.test_cuts import END, filled
from tests.unit.log.partition.test_recorded_start import opened

WHOLE = [(0, 0), (1, 6), (2, 12), (3, 18)]
CUT_AT_9 = [(1, 9), (2, 12), (3, 18)]


def left_with(directory, epochs, *, has_first_segment):
    """The segments begin at 0, 6, 12 and 18."""
    harness = filled(directory)
    lines = ["0", str(len(epochs)), *(f"{epoch} {offset}" for epoch, offset in epochs), ""]
    (harness.partition_dir / "leader-epoch-checkpoint").write_text("\n".join(lines))
    for file in () if has_first_segment else harness.partition_dir.glob(f"{0:020}.*"):
        file.unlink()
    return harness


@pytest.mark.parametrize(
    ("epochs", "has_first_segment", "checkpoint", "recorded", "deleted"),
    [
        pytest.param(CUT_AT_9, False, 9, 9, 9, id="a checkpointed deletion"),
        pytest.param(WHOLE[1:], False, 6, 6, 0, id="retention"),
        pytest.param(CUT_AT_9, False, 0, 6, 0, id="a deletion without a checkpoint"),
        pytest.param(CUT_AT_9, False, 7, 6, 0, id="a deletion after the checkpointed one"),
        pytest.param(WHOLE, False, 0, 0, 0, id="a lost segment"),
        pytest.param(WHOLE[3:], False, 0, 0, 0, id="the same, and epochs that began again"),
        pytest.param([(3, 20)], False, 0, 0, 0, id="the same, and epochs that began again at a later batch"),
        pytest.param([(4, END)], False, 0, 0, 0, id="the same, and only an empty epoch"),
        pytest.param(WHOLE, True, 13, 0, 0, id="a wrong checkpoint"),
        pytest.param([(3, 20)], True, 13, 0, 0, id="the same, and epochs that begin late"),
    ],
)
def test_only_what_the_epochs_confirm_is_recorded(tmp_path, epochs, has_first_segment, checkpoint, recorded, deleted):
    log = opened(left_with(tmp_path, epochs, has_first_segment=has_first_segment), log_start_offset=checkpoint)
    _inherit_start(log)
    assert (log.recorded_start, log.deleted_below) == (recorded, deleted)


def test_an_empty_epoch_does_not_explain_the_loss_of_all_earlier_segments(tmp_path):
    harness = left_with(tmp_path, [(4, END)], has_first_segment=False)
    for file in [file for base in (6, 12) for file in harness.partition_dir.glob(f"{base:020}.*")]:
        file.unlink()
    log = opened(harness)
    _inherit_start(log)
    assert (log.log_start_offset, log.recorded_start) == (18, 0)


@pytest.mark.parametrize("epochs", [[], [(3, 20)]])
def test_an_interrupted_start_does_not_confirm_a_wrong_checkpoint(tmp_path, epochs):
    harness = left_with(tmp_path, epochs, has_first_segment=True)
    opened(harness, log_start_offset=13).close_handles()
    log = opened(harness, log_start_offset=13)
    _inherit_start(log)
    assert (log.recorded_start, delete_old_segments(log)) == (0, 0)


@pytest.mark.parametrize(("epochs", "checkpoint", "expected"), [(CUT_AT_9, 9, (9, 9)), (WHOLE[1:], 0, (6, 0))])
def test_an_inherited_start_outlasts_a_kill_before_the_next_checkpoint(tmp_path, epochs, checkpoint, expected):
    harness = left_with(tmp_path, epochs, has_first_segment=False)
    killed = opened(harness, log_start_offset=checkpoint)
    _inherit_start(killed)
    harness.tick(DELAY_MS)
    killed.close_handles()
    log = opened(harness, log_start_offset=checkpoint, clean=False)
    assert (log.recorded_start, log.deleted_below) == expected

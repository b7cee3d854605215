"""A directory without segments has lost records only if something shows that it had any."""

import pytest

from odradek.log.journal.link import JournalLink, write_link
from tests.unit.log.harness import Harness, append


def remove(directory, *patterns):
    for pattern in patterns:
        for path in directory.glob(pattern):
            path.unlink()


@pytest.mark.parametrize("clean", [True, False])
@pytest.mark.parametrize("lost", ["*", "0*", "*.log"])
def test_a_log_without_records_may_lose_its_files_with_the_power(tmp_path, lost, clean):
    harness = Harness(tmp_path)
    log = harness.open()
    log.metadata_file.assign(b"t" * 16)
    log.leader_epoch_cache.assign(0, 0, has_batch=False)
    harness.stop(log)
    write_link(str(harness.partition_dir), JournalLink(0))  # as before a first sync
    remove(harness.partition_dir, lost)
    assert not harness.open(clean=clean).losses.is_shortened


@pytest.mark.parametrize("sign", ["recovery_point", "log_start_offset", "link", "snapshot", "epoch", "index"])
def test_any_sign_of_a_record_makes_it_a_loss(tmp_path, sign):
    harness = Harness(tmp_path)
    log = harness.open()
    append(log, b"a", b"b")
    if sign == "epoch":
        log.leader_epoch_cache.assign(9, 2, has_batch=False)
    harness.stop(log)
    remove(harness.partition_dir, "*.log", "*index", *([] if sign == "snapshot" else ["*.snapshot"]))
    if sign == "index":
        (harness.partition_dir / f"{2:020d}.index").touch()
    if sign == "link":
        write_link(str(harness.partition_dir), JournalLink(2))
    checkpoints = {sign: 2} if sign in ("recovery_point", "log_start_offset") else {}
    assert harness.open(clean=False, **checkpoints).losses.is_shortened

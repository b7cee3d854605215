"""Reads from a leader whose disk went back within its epoch, before it has aligned the manifest."""

from dataclasses import replace

import pytest

from odradek.log.deletion.cuts import cut_tail
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.record import ControlType, EndTxnMarker, build_end_txn_marker
from odradek.log.remote.leader.retention import delete_uploaded_segments
from tests.unit.broker.tiering.reading import TIME, TieredBroker
from tests.unit.log.harness import batch


def test_a_remote_read_does_not_serve_displaced_records_at_local_offsets(tmp_path):
    uploader, restored = TieredBroker(tmp_path / "a"), TieredBroker(tmp_path / "b")
    uploader.fill(2)
    uploader.write(batch(b"displaced"))
    uploader.upload()
    for key in uploader.store.keys(uploader.remote.place.data_prefix):
        restored.store.put(key, uploader.store.get(key)[0])
    restored.commit(uploader.remote.manifest)
    restored.fill(2)
    restored.log().roll()  # segment boundaries differ by replica
    delete_uploaded_segments(restored.log(), lambda: 2)
    restored.write(batch(b"new"))
    assert b"new" in bytes(restored.read(2).records.read())
    served = bytes(restored.read(0).records.read())
    assert served
    assert b"displaced" not in served


@pytest.mark.parametrize("outcome", [ControlType.ABORT, ControlType.COMMIT], ids=["abort", "commit"])
def test_the_local_marker_decides_a_transaction_with_remote_records(tmp_path, outcome):
    broker = TieredBroker(tmp_path)
    log = broker.log()
    log.producers.config = replace(log.producers.config, transaction_verification_enable=False)

    def end(kind):
        broker.write(build_end_txn_marker(5, 0, EndTxnMarker(kind, 0), TIME), origin=AppendOrigin.COORDINATOR)

    broker.write(batch(b"v", producer_id=5, producer_epoch=0, base_sequence=0, transactional=True))
    broker.upload()
    end(ControlType.COMMIT if outcome is ControlType.ABORT else ControlType.ABORT)
    broker.upload(deletes=False)
    cut_tail(log, 1)
    end(outcome)
    result = broker.read(0, committed=True)
    assert result.size
    assert len(result.aborted_transactions) == (outcome is ControlType.ABORT)

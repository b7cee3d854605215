"""A transaction index whose entries are out of order hides no aborted transaction."""

from odradek.log.segments.txn_index import ENTRY, AbortedTxn, TransactionIndex


def test_an_entry_with_a_damaged_last_offset_is_still_reported(tmp_path):
    entries = [AbortedTxn(7, 10, 32766, 10), *(AbortedTxn(7, at, at + 1, at + 2) for at in range(20, 60, 10))]
    path = tmp_path / "0.txnindex"
    path.write_bytes(b"".join(ENTRY.pack(0, *txn) for txn in entries))
    assert TransactionIndex(path, 0).collect(50, 100) == ([entries[0], entries[-1]], False)

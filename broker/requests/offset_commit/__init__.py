"""The steps of OffsetCommit, for the handler in `broker/api/offset_commit.py`.

`admission` reads a request and checks its offsets, `storing` hands them to the coordinator, and `responses` responds.
`caches/decisions.py` has what a connection's last commit had in common with its next one.
"""

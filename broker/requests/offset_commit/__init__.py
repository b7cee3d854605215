"""The steps of OffsetCommit, which the event loop runs for a turn's requests and the handler pool for a single one.

`wire` parses a request, `storing` checks the offsets and hands them to the coordinator, and `responses` responds.
`decisions` lets a connection that repeats its commit skip the parser and most checks. `turn` chooses the requests
that the event loop handles.
"""

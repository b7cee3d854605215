"""The steps of Fetch, which the event loop runs for a turn's requests and the handler pool for a single one.

`wire` parses a request and encodes a response, and `admission` finds its reader and applies ACLs. The reader
(`readers`) is one of `sessions` or of `connections`; it reads and waits as `broker/replication/waiting/reader.py`
says. `responses` responds. `turn` chooses the requests that the event loop handles. The ids and the bounds of sessions
are in `broker/requests/fetch_session_cache.py`.
"""

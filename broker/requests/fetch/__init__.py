"""The steps of Fetch, which the event loop runs for a turn's requests and the handler pool for a single one.

`wire` parses a request and encodes a response, and `admission` finds its reader and applies ACLs. The reader
(`readers`) is one of `sessions` or of `connections`; it reads and waits as `broker/replication/waiting/reader.py`
says. `responses` responds.
"""

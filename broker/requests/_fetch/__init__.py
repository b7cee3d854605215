"""The steps of Fetch, which the event loop runs for a turn's requests and the handler pool for a single one.

`wire` parses a request and encodes a response, `admission` applies sessions and ACLs, `reading` reads the logs and
waits for records, and `responses` responds.
"""

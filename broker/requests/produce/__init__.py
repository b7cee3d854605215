"""The steps of Produce, which the event loop runs for a turn's requests and the handler pool for a single one.

`wire` parses a request, `routes` finds its partitions, `admission` applies the rules that come before the log,
`holding` decides whether it waits, `appending` writes the batches and waits for the replicas, and `responses`
responds. `turn` chooses the requests that the event loop handles.
"""

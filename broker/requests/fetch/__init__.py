"""The steps of Fetch that follow its handler, in their order.

`parsing` decodes a request, and `admission` finds its reader and applies ACLs. The reader (`readers`) is one of
`sessions` or of `connections`, and keeps its `cached_partitions`. It reads (`reads`) and waits as `subscriptions` says.
`responses` responds, and `old_consumers` has records converted first. The broker's context holds the ids and the
bounds of sessions (`broker/requests/fetch_session_cache.py`).
"""

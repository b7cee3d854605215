"""Reads of tiered topics from their store. Imported only by queries that set `odradek.remote.store`.

`beside_brokers` and `without_brokers` say what the store can serve, `reading` divides that among tasks, and
`record_sets` reads it. The options are in `options/store.py`.
"""

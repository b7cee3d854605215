"""Local clusters for development and tests: real processes of the broker and of ZooKeeper.

`supervisor` runs one from its start to its end, for `odradek dev` and for `odradek.Cluster`.
"""

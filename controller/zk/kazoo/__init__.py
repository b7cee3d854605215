"""The ZooKeeper session of `zk/session.py`, built on the library kazoo."""

"""The files of the embedded ZooKeeper: its transaction log and its snapshots."""

"""The state machine of the embedded ZooKeeper: znodes, sessions and watches, without I/O."""

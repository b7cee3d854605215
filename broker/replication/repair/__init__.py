"""A replica with damaged records gives up the leadership, and fetches them from another copy.

| Module | Content |
|---|---|
| `repairs.py` | When a partition is attended to, and whether its gaps or missing first segments are a loss |
| `attempt.py` | One attempt: which segments are replaced, and by what |
| `copies.py` | The other replicas and the remote store, and which of their batches may be taken |
| `peers.py` | The questions to the other replicas |
| `compaction.py` | Which tombstones and markers stay until the other replicas have compacted |

`log/management/splice.py` changes the files.
"""

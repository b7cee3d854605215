"""A replica with damaged records gives up the leadership, and fetches them from another copy.

| Module | Content |
|---|---|
| `repairs.py` | When a partition is attended to: the threads, their retries, and the resignation |
| `front.py` | Whether the log starts after first segments whose files are gone |
| `gaps.py` | Whether offsets that are missing without proof of damage were lost |
| `attempt.py` | One attempt: which segments are replaced, and by what |
| `copies.py` | The other replicas and the remote store, and which of their batches may be taken |

`log/management/splice.py` changes the files.
"""

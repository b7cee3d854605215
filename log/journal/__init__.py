"""The journal of a log directory, through which one sync makes the appends to many logs durable.

A *round* (`log/management/sync_rounds.py`) copies the unsynced ends of the waiting logs (`tail.py`) into one *entry* of
a file that is already filled (`writer.py`, `layout.py`). Readers use only the segments, which are synced before that
space is reused. After a crash, `log/recovery/journal_replay.py` writes the entries into the segments.

An entry applies only to a partition directory whose *link* (`link.py`) names it. `log/partition/journaling.py` ends a
link before a segment is changed other than by an append, and other software removes the link when it starts.
"""

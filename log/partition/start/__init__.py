"""The start of a log. Begin with `value.py`, which defines the terms.

| Module | Job |
|---|---|
| `value.py` | The immutable value, and the questions that it answers |
| `events.py` | What can happen to it |
| `machine.py` | The pure function from a value and an event to the next value and its effects |
| `owner.py` | The only assignment of a log's value |
| `file.py` | What the disk says of it, and when that is written |
"""

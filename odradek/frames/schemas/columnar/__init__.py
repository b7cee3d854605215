"""Decodes all records of one writer schema at once, without a Python object for each.

A schema becomes a `Program`: a table of nodes, one for each value that a record can have. A compiled loop for each
format follows the table through the payloads and notes each value in a cell. The cells of a node then become an Arrow
array. Where the loops are not compiled there are no programs, since the row decoders are then faster.

**A program never rejects a record, and accepts only what the row decoder accepts, with the same value.** It refuses
whatever is damaged or unusual, and the row decoder gives that record its value or its reason.

| Module | Content |
|---|---|
| `nodes` | The table, and planning it |
| `payload_loops` | The loop of each format |
| `arrays` | Building and converting arrays, and refusing some of their values |
| `program` | Running a loop over records in bounded memory |

The folder of each format has the `plan` that turns its schemas into a program.
"""

"""Decodes all records of one writer schema at once, without a Python object for each.

A schema becomes a `Program`: a table of nodes, one for each value that a record can have. A compiled loop for each
format follows the table through the payloads and notes each value in a cell. The cells of a node then become an Arrow
array. The loops are the same for all schemas, so a process compiles them once, however many schemas it meets.

**A program never rejects a record, and accepts only what the row decoder accepts, with the same value.** It refuses
whatever is damaged or unusual, and the row decoder gives that record its value or its reason.

| Module | Content |
|---|---|
| `cells` | The node table and the cells, as the loops see them |
| `arrays` | Building and converting arrays, and refusing some of their values |
| `program` | Planning nodes, and running a loop over records in bounded memory |

The folder of each format has its `loop`, and the `plan` that turns its schemas into a program.
"""

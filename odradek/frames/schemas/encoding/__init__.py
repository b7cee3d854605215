"""Encodes whole Arrow columns, without a Python object for each value.

A schema and a column's type are planned into a tree of functions. Each takes the `Values` of one field, of all records
at once, and returns their bytes as pieces that Arrow joins. Planning raises ValueError for a type that cannot fit. A
value that does not fit marks its record, and the others go on.

| Module | Content |
|---|---|
| `pieces` | Bytes for each value, and joining them |
| `values` | The values of a field, and their exact conversions |
| `avro`, `protobuf`, `json_text` | The plan of each format |
| `derived` | The schema of a column's type, in agreement with the subject's versions |
| `choice` | Finding or registering the schema |
| `encoder` | Encoding a column, with the reasons why values do not fit |
"""

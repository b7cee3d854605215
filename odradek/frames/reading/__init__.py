"""Turns fetched records into the rows of a data frame or a file. No value is dropped or rounded in silence.

| Module | Content |
|---|---|
| `raw` | Fetched record batches as Arrow batches of keys, values and headers; the latest record of each key |
| `rows` | The columns of a row, and what becomes of a value that does not fit |
| `values` | Values as bytes, as text, or with the types of a registered schema |
| `versions` | The fields that only other versions of that schema have |
| `undeclared` | The properties that a JSON schema allows without giving them a column |
| `json_values`, `json_types` | JSON objects without a schema; their types, and the readers of those |
| `casts` | Exact conversions to a wider type, or to one that JSON lacks |
"""

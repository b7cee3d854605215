"""Turns the rows of a data frame or a file into records. No value is dropped or rounded in silence.

| Module | Content |
|---|---|
| `slices` | A frame's rows in pieces of bounded size, without pandas' unnamed index |
| `plain_types` | Exact conversions to the types that the encoders know |
| `rows` | The key, value, headers and timestamp of each row |
| `delivery` | Sending those, and knowing which rows are stored |
"""

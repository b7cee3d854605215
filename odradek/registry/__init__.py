"""The schema registry server: Confluent's REST API over the compacted topic `_schemas`. Not a public API.

`names`, `records`, `state`, `rules` and `settings` are the model, without I/O. `topic`, `fence` and `store` keep it in
Kafka, `formats` understands schemas, and the remaining modules serve HTTP.
"""

"""The schema registry server: Confluent's REST API over the compacted topic `_schemas`.

`names`, `records`, `state`, `rules` and `settings` are the model, without I/O. `topic` and `store` keep it in Kafka,
`formats` understands schemas, `access` checks permissions, and `rest` serves HTTP. `server` assembles them.
"""

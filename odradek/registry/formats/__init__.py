"""Everything in the registry that understands a schema: Avro, Protobuf and JSON Schema.

The server imports `values` and `pool` only. The other modules, and the libraries behind them, load in the pool's child
processes.
"""

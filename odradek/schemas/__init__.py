"""Values in Confluent's wire format, for the command line, the console and Spark: Avro, Protobuf and JSON Schema.

The packages of the ``schemas`` extra are imported only when a schema needs them.
"""

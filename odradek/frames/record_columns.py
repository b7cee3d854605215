"""The names of the columns that describe a record, in data frames, files and Spark's tables."""

PREFIX = "_kafka_"
TOPIC, PARTITION, OFFSET = f"{PREFIX}topic", f"{PREFIX}partition", f"{PREFIX}offset"
TIMESTAMP, KEY, HEADERS, TOMBSTONE = f"{PREFIX}timestamp", f"{PREFIX}key", f"{PREFIX}headers", f"{PREFIX}tombstone"
ERROR = f"{PREFIX}error"
"""Why the value's columns are null, for a caller who has asked for nulls instead of a failure."""
ALL = (TOPIC, PARTITION, OFFSET, TIMESTAMP, KEY, HEADERS, TOMBSTONE, ERROR)

RAW_VALUES = b"odradek.raw-values"
"""A key in the metadata of a Parquet file that says whether its column "value" has each whole value."""

"""The lower half of a partition's log, which knows segments and bytes: what `LocalLog` is in Kafka."""

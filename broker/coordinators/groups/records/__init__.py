"""Groups and offsets as records of `__consumer_offsets`: their keys, the values of offsets, and the writer."""

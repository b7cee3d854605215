"""The remote tier of partition logs: what is in a store, and how it is written and read.

`store` is the interface, `folder` and `s3` implement it, and `opening` and `probe` set one up. `layout`, `manifest`,
`manifest_format` and `segment_index` are the stored format. `reader` reads it; `upload` and `writer` write it.
docs/concepts/tiered-storage.md explains the design.
"""

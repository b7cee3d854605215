"""The remote tier of partition logs: what is in an object store, and how it is written and read.

`manifest`, `manifest_format` and `segment_index` are the stored format, and `intent` records what may be deleted.
`reader` reads segments, `upload` writes them, and `rebuilding` recovers a manifest. `leader/` decides what is done.
docs/concepts/tiered-storage.md explains the design, and docs/development/internals.md the format.
"""

"""The remote tier of partition logs: what is in a store, and how it is written and read.

`store` is the interface, `folder` and `s3` implement it, and `opening` and `probe` set one up. `layout`, `manifest`,
`manifest_format` and `segment_index` are the stored format. `reader` reads it; `upload` and `writer` write it.
`intent` records what may be deleted, `takeover` and `settings_check` decide, and `rebuilding` recovers a manifest.
docs/concepts/tiered-storage.md explains the design, and docs/development/internals.md the format.
"""

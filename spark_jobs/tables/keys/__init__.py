"""What identifies a row in a table of upserts, and what such a table remembers of rows that are gone."""

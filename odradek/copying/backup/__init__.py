"""Backups in a folder or in S3: their format, and the copier's source and target for them."""

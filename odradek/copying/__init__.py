"""Copies topics with their settings, groups and schemas, for migrations, backups and Spark's jobs."""

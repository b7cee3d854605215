"""The jars of Delta Lake, Iceberg and S3: which ones a job needs, and their download."""

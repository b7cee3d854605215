"""Delta Lake and Apache Iceberg tables: their jars, their schemas, and how records become their rows."""

"""Odradek for PySpark: the data source and sink, typed columns, tables, and the built-in jobs."""

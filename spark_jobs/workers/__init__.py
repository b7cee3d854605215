"""Spark's Python processes: the zip and the libraries that they get, their memory, and the files that they share."""

"""Turns records into Arrow columns and back, for data frames, files and Spark. It never imports PySpark."""

"""Corrections to PySpark's own classes in a user's driver."""

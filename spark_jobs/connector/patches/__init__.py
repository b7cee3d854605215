"""Corrections to PySpark's own classes in a user's driver.

If a managed platform has changed a function, its patch turns itself off, and one warning says what the user then has
to do.
"""

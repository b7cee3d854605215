"""Reads records for the browser: what is fetched, which records are kept, and how bytes become text.

A record may have 16 MiB, a searched JSON value 2 MiB, and a value that is decoded with a registry 1 MiB.
"""

"""Reads records for the browser: what is fetched, which records are kept, and how bytes become text."""

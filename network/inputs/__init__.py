"""Readers of what users supply: text files, JSON, Java's regular expressions and the names of plug-ins."""

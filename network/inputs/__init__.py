"""Readers of what users supply: text files, JSON, options, Java's regular expressions and plug-ins' names."""

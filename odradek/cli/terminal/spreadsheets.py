"""Text in a CSV file that a spreadsheet would evaluate, even if it is quoted."""

import re

FORMULA = re.compile(r"[\t\r\n]|\s*+[-=+@\uff0d\uff1d\uff0b\uff20]")
"""It matches the beginning of such a text. An apostrophe before it keeps it text."""

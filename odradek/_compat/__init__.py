"""Released modules that the product does not use. `MOVED` in `_odradek_aliases.py` keeps their import names."""

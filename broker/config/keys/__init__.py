"""The tables of configuration keys, each with its type, default and rule."""

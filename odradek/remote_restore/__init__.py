"""Restores a tiered topic from its store, for `odradek remote restore`.

`restoring` has the steps. They find the source in `sources`, copy it in `copying`, and prepare and start the new topic
in `target`.
"""

"""``odradek remote``. `command` has the options, and opens the store that they name.

`verification` checks a store. A restore finds its source in `sources`, copies it in `copying`, and prepares and
starts the new topic in `target`.
"""

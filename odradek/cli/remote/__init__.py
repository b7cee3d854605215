"""``odradek remote``. `command` has the options, and `stores` opens what they name.

`verification` checks a store. A restore finds its source in `sources`, copies it in `copying`, and prepares and
starts the new topic in `target`.
"""

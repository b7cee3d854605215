"""A broker's storage, from the bytes of a record batch to the logs of all its partitions.

`records/` has the format, `segments/` the files, `partition/` one log and `management/` all of them.
"""

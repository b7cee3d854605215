"""One module for each kind of object: how it is read from a cluster, compared with the files, and changed."""

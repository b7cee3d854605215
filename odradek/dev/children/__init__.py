"""The servers of a local cluster as child processes, which are forked from a template where that is possible."""

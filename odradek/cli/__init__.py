"""The command line ``odradek``: packages by job, with one module for each command, loaded when it is used."""

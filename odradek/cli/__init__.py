"""The command line ``odradek``. `main` names the module of each command, which is loaded when it is used."""

"""``odradek remote``. `command` has the options, and opens the store that they name. `verification` checks one."""

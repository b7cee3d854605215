"""Faults on demand. Only the processes of a development cluster load this package; `odradek server` never does.

`parts` knows where requests name topics, groups and ids, and `rules` keeps a cluster's rules. `gate` applies them in a
broker, through `relay`, and brings about what an error says. `moves` takes partitions from consumers.
`kinds` lists the faults of chaos, `chaos` draws them for one test, and `chaos_gate` applies them.
`streams` interrupts consumers in mid-stream, for chaos and for rules, and shortens their fetches.
`server` is the broker that has all this, `console` adds to its console, and `registry` is the schema registry's gate.
"""

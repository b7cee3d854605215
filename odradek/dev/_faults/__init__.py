"""Faults on demand. Only the brokers of a development cluster load this package; `odradek server` never does.

`parts` knows where requests name topics, groups and ids. `rules` keeps a cluster's rules, and `chaos` draws some.
`gate` applies them in a broker, and `server` is the broker that has a gate.
"""

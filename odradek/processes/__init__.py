"""`odradek server --processes`: a supervisor that runs several ordinary brokers from one configuration.

`start` is the way in. `count`, `roster` and `settings` decide which processes run, with which ids and ports. The
`supervisor` keeps them running, and exchanges `messages` with the `child` in each of them.
"""

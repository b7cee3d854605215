"""The steps of Produce, which `broker/api/produce.py` takes in this order.

`admission` parses a request into its `state` and checks it, as `copies` does for a topic that is being filled.
`holding`, `conversion` and `verification` name what it must wait for. `appending` writes it and awaits the replicas,
and `responses` answers it.
"""

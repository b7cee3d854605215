"""The steps of Produce, which `broker/api/produce.py` takes in this order.

`admission` parses and checks a request. `holding`, `conversion` and `verification` name what it must wait for.
`appending` writes it and awaits the replicas, and `responses` answers it.
"""

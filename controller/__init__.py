"""The controller, which one broker of a cluster runs, and all access to ZooKeeper (`zk/`).

`controller.py` is its election and its term, `context.py` what it knows, and `incoming_requests.py` what it answers.
"""

"""Cluster files: YAML or JSON that declares topics, users, ACLs, quotas, schemas and the configs of groups.

`reading` and `writing` convert between files and the `model`. `export` reads a running cluster into the model, and
`rollout` compares the model with a cluster and changes the cluster. Nothing is stored between two runs.
"""

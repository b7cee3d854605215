"""Transaction coordinator (KIP-98): states, `__transaction_state`, markers, timeouts.

Reading order: `state` (the table), `records` (stored form), `state_manager` (ids by partition and their log),
`coordinator` (what the APIs do), `markers` (what goes to partition leaders), `verifier` (what they ask back),
`partition_adder` (how they add partitions in transaction version 2), and `producer_ids` (where new ids come from).
"""

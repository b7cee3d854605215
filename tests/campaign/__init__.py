"""Clusters of real processes under faults that a seed draws, and a checker that reads the history afterwards.

The clients have these limitations, which a run must allow for:

- librdkafka bumps its epoch when a request overtakes a rejected one. Its transactional producer gets a fatal
  INVALID_TXN_STATE when it aborts a transaction that never began. Its consumer (2.16.2) can hang after leaving its
  group, or during OffsetForLeaderEpoch, so a run replaces up to three consumers.
- The Java client bumps its epoch when a restarted Kafka broker rejects the retry of an older batch.
- aiokafka gives up records that have no leader for `request_timeout_ms`, and takes a top-level OffsetFetch error for
  "no offset", also on Kafka.
"""

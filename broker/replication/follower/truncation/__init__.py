"""What a follower does where its log differs from its leader's.

After a leader change, `alignment.py` asks the leader, `target.py` computes the offset, and `decision.py` truncates.
"""

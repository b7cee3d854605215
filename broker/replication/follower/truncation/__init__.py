"""What a follower does where its log differs from its leader's."""

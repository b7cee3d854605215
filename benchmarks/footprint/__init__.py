"""What does it cost to start brokers, to keep them idle, and to give them many partitions or connections?"""

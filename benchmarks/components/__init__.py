"""What does one component cost by itself: the log, the protocol, the timer, a coordinator, ZooKeeper or the registry?
"""

"""What does one component cost by itself, such as the log, the protocol, the timer, a coordinator or ZooKeeper?"""

"""How many records and requests a second do brokers serve, and for how much CPU?"""

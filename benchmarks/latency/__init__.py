"""How long do applications wait on a healthy cluster?"""

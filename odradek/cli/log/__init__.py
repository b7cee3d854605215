"""``odradek log``: dumps and checks log files, and deals with damage."""

"""``odradek log``. `files` has the commands that read log files, and `damage` those that ask running brokers."""

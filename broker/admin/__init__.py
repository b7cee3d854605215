"""Creates, grows and deletes topics, and changes configs, for the handlers, the command line and the console."""

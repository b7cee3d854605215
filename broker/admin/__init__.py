"""The administration of configs, which the request handlers, the command line and the console share."""

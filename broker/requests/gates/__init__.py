"""What turns a request away, or keeps it from the handler threads, before its handler runs."""

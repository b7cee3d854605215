"""Fast passes over the bytes of batches, in C and in Python, which find facts without building records."""

"""Fast passes over the bytes of batches, which find facts without building records."""

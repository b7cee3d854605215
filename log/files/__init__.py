"""File names, descriptors, and the small files of a partition or log directory, each with its format."""

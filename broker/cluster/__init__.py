"""What a broker knows of its cluster, and its ties to it: registration, metadata, features and the controller."""

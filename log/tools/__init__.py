"""What `odradek log dump` and `odradek log verify` find in the files of a data directory, without a broker."""

"""Object stores: what tiered storage needs of one, the keys in it, and the two kinds, a folder and S3."""

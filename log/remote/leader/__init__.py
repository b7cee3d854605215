"""What a partition's leader does in the store: it claims the manifest, uploads segments and deletes them."""

"""Every configuration key, with its type, default and rule."""

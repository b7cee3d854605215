"""Which column each decoded value goes to while schemas evolve, and how it is converted."""

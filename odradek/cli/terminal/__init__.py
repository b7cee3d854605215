"""What all commands share at the terminal: option types, output, progress and signals."""

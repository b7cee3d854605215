"""What a program or a command can ask of a running cluster's supervisor, and how that is carried out."""

"""Regular expressions with Java's syntax and semantics, for patterns in configurations and Spark options."""

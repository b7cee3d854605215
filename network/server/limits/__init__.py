"""The bounds on a server's connections and on the memory that its requests take."""

"""The log manager: all logs of a broker, their regular maintenance, their moves, and their scrub and repair."""

"""The options of reads and writes: their table, their checks, and the parsed values that travel to the executors."""

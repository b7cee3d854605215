"""Time, threads and chance for all other packages: the clock, timers, purgatories, the scheduler and workers."""

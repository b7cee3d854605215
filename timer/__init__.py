"""Time for all other packages: the clock, timers, purgatories, the scheduler and its workers, and delays."""

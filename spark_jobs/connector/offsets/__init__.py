"""Where a query starts and ends, how its ranges are divided, and where its progress is stored."""

"""How the benchmarks measure: their targets, their cheap clients, warm-up, alternating rounds, results and charts."""

from benchmarks.throughput.producers.command import main

main()

"""What all benchmarks use: the load generator, processes, and the figures of a result."""

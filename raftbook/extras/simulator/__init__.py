"""The simulator (DESIGN.md), and the generated order flow that demonstrations, tests and benchmarks use."""

"""Sample data for the tests and the benchmarks."""

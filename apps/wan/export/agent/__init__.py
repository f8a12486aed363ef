"""The parts that send logs and flow records."""

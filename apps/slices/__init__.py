"""Network slices: one request for bandwidth, latency and network functions between two sites."""

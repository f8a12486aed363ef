"""What runs in the web processes and the workers."""

"""What runs in the web and fleet processes and the workers."""

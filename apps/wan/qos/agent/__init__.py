"""Traffic classes: queues, steering and packet duplication."""

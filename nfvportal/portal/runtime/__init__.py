"""The portal's own operation: health, metrics, several servers and the scheduler."""

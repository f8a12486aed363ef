"""Settings, the enabled Django apps, and where this installation lives."""

"""``lan``: what runs on the device."""

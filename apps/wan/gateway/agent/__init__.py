"""``gateway``: what runs on the device."""

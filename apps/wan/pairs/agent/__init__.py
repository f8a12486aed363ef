"""``pairs``: what runs on the device."""

"""``bonding``: what runs on the device."""

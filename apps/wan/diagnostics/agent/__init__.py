"""``diagnostics``: what runs on the device."""

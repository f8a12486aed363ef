"""Remote access in the portal."""

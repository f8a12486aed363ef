"""Remote access for people's devices, with WireGuard."""

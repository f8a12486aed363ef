"""The device layer: the code that talks to the kernel, and the numbers that features may use in it."""

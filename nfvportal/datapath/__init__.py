"""Code that programs the kernel or handles packets."""

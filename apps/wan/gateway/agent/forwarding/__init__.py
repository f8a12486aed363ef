"""The kernel's forwarding switches."""

"""The formats in which logs and flows leave the product."""

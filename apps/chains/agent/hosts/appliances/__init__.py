"""Appliances, and the relay to the ports of any two-sided NF."""

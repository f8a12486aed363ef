"""The product at sites of its own, without the lab."""

"""The chain server: its role, its files, and the versions and health of its NFs."""

"""Runs network functions from Python packages. Their code is imported only in processes of their own."""

"""Shared parts of pages, REST and the live stream, and the manual."""

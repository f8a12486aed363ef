"""Watches the disk usage of devices. Agents import this file too, so it must not import Django."""

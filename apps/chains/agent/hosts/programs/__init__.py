"""Runs the programs of manifests on a server: validation, start, reload, alerts and counters."""

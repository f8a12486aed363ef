"""Checks of the JavaScript files: ``python -m tools.javascript``."""

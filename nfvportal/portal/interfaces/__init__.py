"""Calls the queries and actions that apps declare, with validation, permissions, audit and undo."""

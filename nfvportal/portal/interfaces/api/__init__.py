"""REST of events, queries and actions."""

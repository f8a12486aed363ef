"""REST of automation rules."""

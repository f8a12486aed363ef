"""The volume of each host and destination."""

"""REST of block lists."""

"""A site's second gateway."""

"""A DNS name that follows a site's working line."""

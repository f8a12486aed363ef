"""Tools for developers. They run in a checkout and are not part of the package."""

"""The menu and the breadcrumbs of every page."""

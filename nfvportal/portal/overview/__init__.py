"""Pages that span all apps: the overview, the site pages, the search and the event log."""

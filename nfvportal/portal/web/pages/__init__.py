"""Parts that the pages of the core and of all apps share."""

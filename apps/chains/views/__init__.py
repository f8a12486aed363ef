"""Pages of chains, one module for each page or tab. ``?part=`` asks a page for one fragment."""

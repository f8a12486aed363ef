"""One driver for each kind of cluster. Agents and the portal both poll members with them."""

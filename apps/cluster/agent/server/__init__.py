"""Role ``cluster.server``: runs the members of clusters that the portal deploys."""

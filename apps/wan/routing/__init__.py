"""BGP, and routes between branches."""

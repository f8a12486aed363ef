"""The fabric's switch, which replicates frames for parallel branches."""

"""Block lists of names and addresses, which web filters and zone rules name."""

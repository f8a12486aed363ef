"""The state of a gateway's export."""

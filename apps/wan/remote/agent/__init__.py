"""The gateway's end of remote access."""

"""The JSON form of a slice request."""

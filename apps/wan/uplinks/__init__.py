"""A gateway's lines to Internet providers."""

"""What the gateway's resolver tells each network: its views, block lists, and the log of blocked names."""

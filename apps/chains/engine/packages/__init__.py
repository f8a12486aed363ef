"""Network functions from Python packages: loads them, holds them to their action profiles, and checks them."""

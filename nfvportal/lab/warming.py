"""The kernel set of emulated links."""

from nfvportal.lab import relay_loop
from nfvportal.plane.jit.kernels import build

PARTS = (relay_loop,)

if __name__ == "__main__":
    build(__spec__.name)

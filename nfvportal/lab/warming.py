"""The kernel set of emulated links."""

from nfvportal.datapath.plane.jit.kernels import build
from nfvportal.lab import relay_loop

PARTS = (relay_loop,)

if __name__ == "__main__":
    build(__spec__.name)

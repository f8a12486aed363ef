"""The kernel set of the chains' fast path. Agents run this module from a new archive before they update."""

from apps.chains.agent.classifier.fast import plane as classifier
from apps.chains.agent.server import forwarding as server
from nfvportal.datapath.plane.jit.kernels import build

PARTS = classifier, server  # these import all others

if __name__ == "__main__":
    build(__spec__.name)

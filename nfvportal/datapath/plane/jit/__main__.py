"""Compiles kernel sets that are not cached: ``python -m nfvportal.datapath.plane.jit MODULE...``."""

import argparse

from nfvportal.datapath.plane.jit.kernels import build

if __name__ == "__main__":
    parser = argparse.ArgumentParser(
        prog="python -m nfvportal.datapath.plane.jit", description="Compile kernel sets."
    )
    parser.add_argument("modules", nargs="+", metavar="MODULE", help="a module that imports kernels")
    for module in parser.parse_args().modules:
        build(module)

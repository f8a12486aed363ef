"""Fills a machine's cache of compiled packet code. Under emulation, compiling would take up to an hour.

The code is compiled natively, by the image's own Python and for the emulated CPU, so its cache keys are the machine's.
"""

import subprocess
import zipfile
from pathlib import Path
from typing import Final

from tests.external.vm.branch import Branch
from tests.external.vm.images import Image, cached, run

AGENT_CACHE: Final = "/root/.cache/nfvportal"
LIBRARIES: Final = ("numba", "llvmlite", "numpy", "hyperscan")
ASK_CPU: Final = (
    "import llvmlite.binding as b; print(b.get_host_cpu_name(), b.get_host_cpu_features().flatten())"
)
COMPILE: Final = """
import sys
import llvmlite.binding as llvm

module, name, flags = sys.argv[1:]
features = llvm.FeatureMap({flag[1:]: flag[0] == "+" for flag in flags.split(",")})
llvm.get_host_cpu_name, llvm.get_host_cpu_features = lambda: name, lambda: features
from nfvportal.datapath.plane.jit.kernels import build

build(module)
"""
# Arguments: the image's read-only root, the agent's archive, the libraries, the cache, and those of Python.
IN_IMAGE: Final = """
mount --bind -o ro "$0" "$0"
mount -t proc proc "$0/proc"
mount --rbind /dev "$0/dev"
mount -t tmpfs tmpfs "$0/tmp"
cp "$1" "$0/tmp/agent.zip"
mount --bind "$2" "$0/srv/site-packages"
mount --bind "$3" "$0/mnt"
shift 3
exec chroot "$0" env -i NFV_CACHE_DIR=/mnt PYTHONPATH=/tmp/agent.zip:/srv/site-packages /usr/bin/python3 "$@"
"""


def install_kernels(branch: Branch, module: str) -> None:
    """Put a compiled kernel set of the portal's agent where the gateway looks for it."""
    machine, image = branch.gateway, branch.gateway.image
    agent = branch.network.folder / "agent.zip"
    agent.write_bytes(branch.admin.browser.request("GET", "/join/agent.zip")[2])
    libraries = cached(
        f"{image.release.name}-numba", image.wheels.name, lambda folder: _unpack(image, folder)
    )
    # Its files are named by the digests of their sources, so all checkouts can share it.
    cache = cached(f"{image.release.name}-kernels", image.system.name, lambda _: None)
    cpu = machine.python("-c", ASK_CPU).split()
    run(
        "unshare", "--mount", "sh", "-ec", IN_IMAGE, image.system / "root", agent, libraries, cache,
        "-c", COMPILE, module, *cpu,
    )  # fmt: skip
    app = ".".join(module.split(".")[:2])
    names = [path.name for start in (app, "nfvportal") for path in cache.glob(f"{start}.*-*")]
    archive = subprocess.run(["tar", "-cz", *names], cwd=cache, capture_output=True, check=True).stdout
    machine.write("/tmp/kernels.tar.gz", archive)
    machine.run(f"mkdir -p {AGENT_CACHE}; tar -xf /tmp/kernels.tar.gz -C {AGENT_CACHE}")


def _unpack(image: Image, folder: Path) -> None:
    for name in LIBRARIES:
        with zipfile.ZipFile(next(image.wheels.glob(f"{name}-*.whl"))) as wheel:
            wheel.extractall(folder)

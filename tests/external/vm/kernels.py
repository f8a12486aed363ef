"""Fills a machine's cache of compiled packet code. Under emulation, compiling would take up to an hour.

The code is compiled natively, by the release's own Python and for the emulated CPU, so its cache keys are the
machine's. For Arm, that Python comes from the release's x86-64 image.
"""

import subprocess
import sys
import zipfile
from pathlib import Path
from typing import Final

from tests import CHECKOUT
from tests.external.vm.branch import AGENT_PYTHON, Branch
from tests.external.vm.images import RELEASES, Image, cached, image_of, run
from tests.support import other_cpu

AGENT_CACHE: Final = "/root/.cache/nfvportal"
LIBRARIES: Final = ("numba", "llvmlite", "numpy", "hyperscan")
ASK_CPU: Final = (
    "import sys, llvmlite.binding as b; "
    "print(b.get_host_cpu_name(), b.get_host_cpu_features().flatten(), sys.version, sep=chr(10))"
)
# Code for another architecture cannot be warmed up. This prints the types with which a warm-up calls array kernels.
ASK_SIGNATURES: Final = """
import importlib, pickle, sys
from nfvportal.datapath.plane.jit.kernels import declared

getattr(importlib.import_module(sys.argv[1]), "warm_up", int)()
arrays = {one.name: one.dispatcher.signatures for one in declared if not one.is_standalone}
print(pickle.dumps(arrays).hex())
"""
COMPILE: Final = """
import importlib, pickle, sys

module, machine, cpu, flags, sys.version, signatures = sys.argv[1:]
compile_for(machine, cpu, flags)
from nfvportal.datapath.plane.jit.kernels import build, declared

def compile_arrays():
    arrays = pickle.loads(bytes.fromhex(signatures))
    for kernel in declared:
        for signature in arrays.get(kernel.name, ()):
            kernel.dispatcher.compile(signature)

if signatures:
    importlib.import_module(module).warm_up = compile_arrays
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
    is_native = image.release in RELEASES
    cpu = machine.python("-c", ASK_CPU) if is_native else machine.run(f"{AGENT_PYTHON} -c '{ASK_CPU}'")
    cache = _compile(image, agent, module, cpu.splitlines())
    app = ".".join(module.split(".")[:2])
    names = [path.name for start in (app, "nfvportal") for path in cache.glob(f"{start}.*-*")]
    archive = subprocess.run(["tar", "-cz", *names], cwd=cache, capture_output=True, check=True).stdout
    machine.write("/tmp/kernels.tar.gz", archive)
    machine.run(f"mkdir -p {AGENT_CACHE}; tar -xf /tmp/kernels.tar.gz -C {AGENT_CACHE}")


def _compile(image: Image, agent: Path, module: str, cpu: list[str]) -> Path:
    """Return the folder that has a compiled kernel set. ``cpu`` has the lines of ``ASK_CPU``."""
    release = image.release
    native = image_of(next(one for one in RELEASES if one.codename == release.codename))
    libraries = cached(
        f"{native.release.name}-numba", native.wheels.name, lambda folder: _unpack(native, folder)
    )
    # Its files are named by the digests of their sources, so all checkouts can share it.
    cache = cached(f"{release.name}-kernels", image.system.name, lambda _: None)
    is_native = release == native.release
    signatures = "" if is_native else run(sys.executable, "-c", ASK_SIGNATURES, module, cwd=CHECKOUT)
    run(
        "unshare", "--mount", "sh", "-ec", IN_IMAGE, native.system / "root", agent, libraries, cache,
        "-c", Path(other_cpu.__file__).read_text() + COMPILE, module, release.architecture.machine, *cpu, signatures,
    )  # fmt: skip
    return cache


def _unpack(image: Image, folder: Path) -> None:
    for name in LIBRARIES:
        with zipfile.ZipFile(next(image.wheels.glob(f"{name}-*.whl"))) as wheel:
            wheel.extractall(folder)

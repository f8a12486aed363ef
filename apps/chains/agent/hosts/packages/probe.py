"""Inspects a package's NF in a child process, which may crash or hang without harm to the caller."""

import faulthandler
import json
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from apps.chains.agent.shared.worker_process import exit_reason
from apps.chains.engine.nfs.declaration import class_declaration
from apps.chains.engine.packages.loading import START_WITHIN_S, class_needs, error_text, load_class
from nfvportal.datapath.linux.commands import at_normal_priority
from nfvportal.datapath.linux.syscalls import die_with_parent
from nfvportal.datapath.plane.sources import child_environment


def run_probe(module: str, request: object, *, is_quiet: bool = False) -> dict[str, Any]:
    """Run a module that calls ``serve_probe``; return its result, or ``{"error": text}``.

    Args:
        is_quiet: discard tracebacks and what the NF prints.
    """
    output = subprocess.DEVNULL if is_quiet else 2
    with tempfile.NamedTemporaryFile() as result:
        code = subprocess.run(
            at_normal_priority(sys.executable, "-P", "-m", module, result.name),
            input=json.dumps(request).encode(), stdout=output, stderr=output, env=child_environment(), check=False,
        ).returncode  # fmt: skip
        if text := result.read():
            return dict(json.loads(text))
    return {
        "error": "it hangs" if code == -signal.SIGALRM else f"it crashes: its process {exit_reason(code)}"
    }


def allow_time(limit_s: float) -> None:
    """End the probe with a traceback unless this is called again in time; 0 lifts the limit."""
    signal.setitimer(signal.ITIMER_REAL, limit_s)


def serve_probe(inspect: Callable[[Any], dict[str, Any]]) -> None:
    """Answer the request of ``run_probe``, and exit even if the NF started threads."""
    die_with_parent(signal.SIGKILL)
    faulthandler.enable()
    faulthandler.register(signal.SIGALRM, all_threads=False, chain=True)
    path, request = Path(sys.argv[1]), json.load(sys.stdin)
    allow_time(START_WITHIN_S)
    try:
        result = inspect(request)
    except BaseException as error:
        result = {"error": error_text(error)}
    allow_time(0)
    path.write_text(json.dumps(result))
    sys.stdout.flush()
    os._exit(0)


def _inspect(name: str) -> dict[str, Any]:
    nf_class = load_class(name)
    return {"declaration": class_declaration(name, nf_class), "has_needs": class_needs(nf_class) is not None}


if __name__ == "__main__":
    serve_probe(_inspect)

"""``python -m tests.unit.fuzz.targets TARGET [libFuzzer options] CORPUS`` runs one target.

With ``NUMBA_DISABLE_JIT=1`` the bodies of the compiled functions run as Python, and are measured for coverage.
``replay`` for TARGET runs all files of a corpus, compiled, against the target of its directory's name.
"""

import sys
from importlib import import_module
from pathlib import Path

import numpy as np

from tests.unit.fuzz import mptcp_decoders, parsers

TARGETS = mptcp_decoders.TARGETS | parsers.TARGETS


def seeds(name):
    return (parsers if name in parsers.TARGETS else mptcp_decoders).seeds(name)


def fuzz(name, arguments):
    """Run the fuzzer; does not return."""
    import atheris

    if name in parsers.TARGETS:
        with atheris.instrument_imports(include=["apps", "nfvportal"]):
            list(map(import_module, parsers.MODULES))
    else:
        with atheris.instrument_imports(include=["apps.mptcp.engine"]):
            from apps.mptcp.engine.packets import capture, frames, ipfix, sflow  # noqa: F401  # to be instrumented
        # Python reaches a record's fields by dot only in arrays of this type.
        frames.RECORD = np.dtype((np.record, frames.RECORD))
    atheris.Setup([name, *arguments], TARGETS[name])
    atheris.Fuzz()


def replay(corpus: Path) -> int:
    """Run the compiled decoders over a corpus of several targets; return how many inputs there were."""
    count = 0
    for name, target in TARGETS.items():
        for path in sorted((corpus / name).iterdir()):
            target(path.read_bytes())
            count += 1
    return count


if __name__ == "__main__":
    if sys.argv[1] == "replay":
        print(replay(Path(sys.argv[2])))
    else:
        fuzz(sys.argv[1], sys.argv[2:])

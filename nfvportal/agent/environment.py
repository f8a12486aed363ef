"""The agent's own virtual environment, which holds the libraries that roles need from PyPI.

Its interpreter is a link to the system's, but its packages belong to one minor version of Python. So an upgrade of the
operating system empties it. ``python3 -m nfvportal.agent.environment FOLDER NAME>=VERSION...`` makes or repairs it.
"""

import contextlib
import ctypes
import fcntl
import os
import shutil
import subprocess
import sys
import sysconfig
from collections.abc import Mapping
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from nfvportal.datapath.linux.commands import at_normal_priority
from nfvportal.datapath.linux.cpu import NUMPY_FOR_OLD_CPUS, lacks_x86_64_v2

# In the agent's folder: the environment in use, and the one that is being built.
CURRENT, STAGED = "venv", "venv.new"
# Exit statuses: of ``_CHECK`` for a library that is missing or too old, and of this program without python3-venv.
_ABSENT: Final = 2
NEEDS_ENSUREPIP: Final = 3
_CHECK: Final = f"""
import importlib.metadata, importlib.util, re, sys
name, least = sys.argv[1:]
try:
    library = importlib.metadata.distribution(name)
except importlib.metadata.PackageNotFoundError:
    sys.exit({_ABSENT})
found, wanted = ([*map(int, re.findall("[0-9]+", text))] for text in (library.version, least))
if found < wanted:
    sys.exit({_ABSENT})
module = name.replace("-", "_")
if importlib.util.find_spec(module) or f"{{module}}/__init__.py" in (library.read_text("RECORD") or ""):
    importlib.import_module(module)
"""
_HAS_PACKAGES: Final = "import os, sys, sysconfig; sys.exit(not os.path.isdir(sysconfig.get_path('purelib')))"
_PIP_INSTALL: Final = (
    "-m", "pip", "install", "-q", "--no-cache-dir", "--disable-pip-version-check", "--retries", "1",
    "--only-binary", ":all:",
)  # fmt: skip
_AT_FDCWD, _RENAME_EXCHANGE = -100, 2


def python_of(folder: Path) -> str:
    """Return the interpreter of the environment in an agent's folder; empty if there is none that starts."""
    python = str(folder / CURRENT / "bin/python")
    return python if succeeds(python, "-c", "") else ""


def succeeds(python: str, *arguments: str) -> bool:
    """Run an interpreter without output, and return whether it succeeds."""
    return _status(python, *arguments) == 0


def unusable(python: str, wanted: Mapping[str, str]) -> set[str]:
    """Return the libraries that an interpreter lacks or cannot import. ``wanted``: name -> lowest version."""
    return {name for name, least in wanted.items() if not succeeds(python, "-c", _CHECK, name, least)}


def ensure(folder: Path, wanted: Mapping[str, str]) -> None:
    """Give the agent as many of these libraries as can be installed. It is safe to interrupt and to repeat.

    Raises:
        SystemExit: with ``NEEDS_ENSUREPIP``.
        OSError: the environment could not be written.
    """
    own = python_of(folder)
    statuses = {name: _status(own or sys.executable, "-c", _CHECK, name, wanted[name]) for name in wanted}
    working = {name for name, status in statuses.items() if status == 0}
    is_sound = bool(own) and succeeds(own, "-c", _HAS_PACKAGES) and {*statuses.values()} <= {0, _ABSENT}
    if is_sound and not succeeds(own, "-c", "import pip._internal"):
        _require_ensurepip()
        is_sound = succeeds(own, "-m", "ensurepip", "--default-pip") and succeeds(own, "-m", "pip", "-V")
    if working == wanted.keys():
        return
    if is_sound:
        installed = _install(own, wanted, working)
        os.sync()
        if not unusable(own, {name: wanted[name] for name in installed - working}):
            return
    _require_ensurepip()
    try:
        _rebuild(folder, wanted, working)
    finally:
        shutil.rmtree(folder / STAGED, ignore_errors=True)


def _status(python: str, *arguments: str) -> int:
    try:
        command = at_normal_priority(python, "-P", *arguments)
        return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False).returncode
    except OSError:
        return 1


def _require_ensurepip() -> None:
    if not find_spec("ensurepip"):
        raise SystemExit(NEEDS_ENSUREPIP)


def _install(python: str, wanted: Mapping[str, str], present: set[str]) -> set[str]:
    """Install one by one, since an optional library may have no wheel. Return all that are there afterwards."""
    installed = set(present)
    for name in (name for name in wanted if name not in present):
        print(f"Installing {name} from PyPI", flush=True)
        # With the others named, pip keeps their versions compatible.
        requirements = [f"{each}>={wanted[each]}" for each in (*sorted(installed), name)]
        if _pip_install(python, requirements):
            installed.add(name)
        else:
            print(f"Could not install {name}.", file=sys.stderr)
    return installed


def _pip_install(python: str, requirements: list[str]) -> bool:
    # A constraint also holds where NumPy is only a dependency, and installs nothing by itself.
    constraints = NUMPY_FOR_OLD_CPUS if lacks_x86_64_v2() else ""
    command = [python, "-P", *_PIP_INSTALL, "--constraint", "/dev/stdin", *requirements]
    return subprocess.run(command, input=constraints, text=True, check=False).returncode == 0


def _rebuild(folder: Path, wanted: Mapping[str, str], working: set[str]) -> None:
    """Build a new environment, and use it only if it has every library that works now, and another."""
    current, staged = folder / CURRENT, folder / STAGED
    print(f"Building {current} for Python {sysconfig.get_python_version()}", flush=True)
    # It does not see the system's packages yet, so it gets its own copies, which apt cannot change.
    subprocess.run([sys.executable, "-P", "-m", "venv", "--clear", staged], check=True)
    python = str(staged / "bin/python")
    installed = _install(python, wanted, set())
    broken = unusable(python, {name: wanted[name] for name in installed})
    for name in sorted(broken):
        print(f"{name} was installed, but cannot be imported on this machine.", file=sys.stderr)
    if not installed - broken > working:
        return
    _carry_over(current, staged)
    _relocate(staged, current)
    os.sync()  # or a power cut could leave empty files
    if current.exists():
        _exchange(staged, current)
    else:
        staged.rename(current)


def _carry_over(old: Path, new: Path) -> None:
    """Copy the packages that an administrator has added, such as NFs. No index is asked for their names."""
    from importlib import metadata  # most agents never need its memory

    target = next(new.glob("lib/python*/site-packages"))
    known = {"setuptools", *(each.name.lower() for each in metadata.distributions(path=[str(target)]))}
    sources = sorted(old.glob("lib/python*/site-packages"), key=os.path.getmtime, reverse=True)
    for source in sources:
        for package in metadata.distributions(path=[str(source)]):
            name = (package.metadata["Name"] or "").lower()
            if not name or name in known:
                continue
            known.add(name)
            files = [file for file in package.files or () if file.suffix != ".pyc"]
            if any(_is_for_another_python(file.name) for file in files):
                print(f"{name} was compiled for another Python. Install it again with {old}/bin/pip.")
                continue
            for file in files:
                if (source / file).is_file() and not (target / file).exists():
                    (target / file).parent.mkdir(parents=True, exist_ok=True)
                    shutil.copy2(source / file, target / file)


def _is_for_another_python(file: str) -> bool:
    return ".cpython-" in file and not file.endswith(sysconfig.get_config_var("EXT_SUFFIX"))


def _relocate(staged: Path, final: Path) -> None:
    """Write the final path into the scripts, and let the environment see the system's packages."""
    settings = staged / "pyvenv.cfg"
    settings.write_text(settings.read_text().replace("site-packages = false", "site-packages = true"))
    for path in (settings, *(staged / "bin").iterdir()):
        if path.is_file() and not path.is_symlink():
            path.write_bytes(path.read_bytes().replace(bytes(staged), bytes(final)))


def _exchange(new: Path, old: Path) -> None:
    """Swap two directories in one step: the service of an earlier enrolment starts the interpreter in ``old``."""
    with contextlib.suppress(AttributeError):
        if not ctypes.CDLL(None).renameat2(_AT_FDCWD, bytes(new), _AT_FDCWD, bytes(old), _RENAME_EXCHANGE):
            return
    # The C library or the file system cannot.
    old.rename(new / "replaced")
    new.rename(old)
    (old / "replaced").rename(new)


def main() -> None:
    """Ensure the libraries of the command line, after any other run for the same folder has ended."""
    folder = Path(sys.argv[1]).absolute()
    wanted = dict(requirement.split(">=") for requirement in sys.argv[2:])
    try:
        fcntl.flock(os.open(folder, os.O_RDONLY), fcntl.LOCK_EX)
        ensure(folder, wanted)
    except (OSError, subprocess.CalledProcessError) as error:
        raise SystemExit(f"Could not build {folder / CURRENT}: {error}") from error


if __name__ == "__main__":
    main()

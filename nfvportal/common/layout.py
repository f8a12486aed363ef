"""Where this copy of nfvportal lives: in a git checkout, or installed from a wheel. Standard library only."""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Final

PACKAGE_DIR: Final = Path(__file__).resolve().parents[1]
# The directory that Python imports nfvportal from: the checkout, site-packages or an agent's archive.
IMPORT_ROOT: Final = PACKAGE_DIR.parent
IS_CHECKOUT: Final = (IMPORT_ROOT / "manage.py").is_file() and (IMPORT_ROOT / "pyproject.toml").is_file()
# Holds templates/, static/ and docs/. The wheel carries them inside the package.
RESOURCE_DIR: Final = IMPORT_ROOT if IS_CHECKOUT else PACKAGE_DIR
# How messages name the command line.
COMMAND: Final = ".venv/bin/nfvportal" if IS_CHECKOUT else "nfvportal"
# The data directory of a server that `nfvportal install` has set up.
SERVER_STATE_DIR: Final = IMPORT_ROOT / "var" if IS_CHECKOUT else Path("/var/lib/nfvportal")
# The apps that come with the product, in the order of the navigation. The default of NFV_APPS.
DEFAULT_APPS: Final = ("wan", "chains", "mptcp", "cluster", "slices")


def default_state_dir(env: Mapping[str, str]) -> Path:
    """Return the data directory to use when ``NFV_STATE_DIR`` names none.

    A checkout uses ``var/``. An installed package uses the production server's directory if this user can open it, and
    otherwise the user's own data directory (XDG Base Directory Specification).
    """
    if IS_CHECKOUT or os.access(SERVER_STATE_DIR, os.R_OK | os.X_OK):
        return SERVER_STATE_DIR
    data_home = Path(env.get("XDG_DATA_HOME", ""))
    if not data_home.is_absolute():
        data_home = Path(env.get("HOME") or Path.home()) / ".local/share"
    return data_home / "nfvportal"

"""The prefixes of countries, from the database of IPFire's program ``location``. The administrator installs both."""

import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from django.conf import settings

from nfvportal.common.errors import InvalidInputError

TIMEOUT_S: Final = 300
_ADVICE: Final = "Install the package location on the portal's server, and run `location update` there."


def country_prefixes(codes: Sequence[str]) -> str:
    """Return them, one on each line.

    Raises:
        InvalidInputError: the program or its database is missing, or does not know a country.
    """
    if unknown := sorted(set(codes).difference(_location("list-countries").split())):
        raise InvalidInputError("countries", f"the database has no country {unknown[0]}")
    with tempfile.TemporaryDirectory() as folder:
        _location("export", "--format", "list", "--directory", folder, *codes)
        return "".join(path.read_text() for path in sorted(Path(folder).iterdir()))


def _location(*arguments: str) -> str:
    command = ["location", "--database", settings.LOCATION_DATABASE, *arguments]
    try:
        return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=True).stdout
    except (OSError, subprocess.SubprocessError) as error:
        cause = str(getattr(error, "stderr", None) or error).strip().rpartition("\n")[2]
        raise InvalidInputError("countries", f"cannot read the database ({cause}). {_ADVICE}") from error

"""The agent's archive as a folder. From the zip file, Python compiles every module at each start, for seconds."""

import atexit
import io
import shutil
import tempfile
import zipfile
from functools import cache
from pathlib import Path

from nfvportal.portal.fleet.agent_archive import agent_archive


@cache
def unpacked_archive():
    """Return the folder, which keeps its bytecode until this process ends."""
    folder = Path(tempfile.mkdtemp(prefix="nfvarchive-"))
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    folder.chmod(0o755)
    zipfile.ZipFile(io.BytesIO(agent_archive())).extractall(folder)
    return folder

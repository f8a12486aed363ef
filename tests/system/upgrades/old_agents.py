"""Builds the agent archive of a release."""

import subprocess
import sys

ARCHIVE = """
import sys
try:
    from nfvportal.inventory.agent_archive import agent_archive
except ModuleNotFoundError:  # 8486d07
    import django
    django.setup()
    from nfvportal.inventory.enrolment import agent_archive
sys.stdout.buffer.write(agent_archive())
"""


def archive_build(source, folder):
    """Let the release build its own ``agent.zip`` in a new folder."""
    folder.mkdir()
    with (folder / "agent.zip").open("wb") as archive:
        subprocess.run([sys.executable, "-c", ARCHIVE], cwd=source, stdout=archive, check=True)

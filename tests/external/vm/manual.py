"""The commands of the manual, and the wheel that they install."""

import re
import sys
import textwrap
from pathlib import Path

from nfvportal.server.setup import CHECKOUT
from tests.system.package.installation import uv


def commands_of(page: str, heading: str) -> list[str]:
    """Return the shell blocks below a heading of the manual."""
    section = (CHECKOUT / "docs" / page).read_text().partition(f"\n## {heading}\n")[2].partition("\n##")[0]
    blocks = re.findall(r"```sh\n(.*?)```", section, re.DOTALL)
    assert blocks, f"{page} has no commands below {heading}"
    return [textwrap.dedent(block) for block in blocks]


def build_wheel(source: Path, folder: Path) -> None:
    uv("build", "--wheel", "--python", sys.executable, "--out-dir", folder, source)

"""``nfvportal-agent``: what an administrator does with the agent on the device itself."""

import argparse
import logging
import os
from pathlib import Path

from nfvportal.agent.service import Service
from nfvportal.agent.uninstall import uninstall


def main() -> None:
    """Run the command that the arguments name."""
    parser = argparse.ArgumentParser(prog="nfvportal-agent", description="Manage the agent of this device.")
    parser.add_argument(
        "--folder", type=Path, default=Path("/opt/nfvportal-agent"), help="directory that contains agent.zip"
    )
    commands = parser.add_subparsers(dest="command", required=True)
    removal = commands.add_parser(
        "uninstall", help="undo all roles, and remove the agent, its token and its keys"
    )
    removal.add_argument(
        "--delete-data", action="store_true", help="also delete the data of cluster members on this device"
    )
    given = parser.parse_args()
    if os.geteuid():
        raise SystemExit("Run this command as root.")
    logging.basicConfig(level=logging.ERROR, format="%(message)s")
    uninstall(Service(given.folder.absolute()), deletes_data=given.delete_data)


if __name__ == "__main__":
    main()

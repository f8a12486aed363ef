"""``nfvportal-agent``: what an administrator does with the agent on the device itself."""

import argparse
import logging
import os
import subprocess
from pathlib import Path

from nfvportal.agent import packages
from nfvportal.agent.capture_permission import captures_set
from nfvportal.agent.desired import DesiredStore
from nfvportal.agent.roles import DECLARED
from nfvportal.agent.service import Service
from nfvportal.agent.uninstall import uninstall
from nfvportal.common.errors import InvalidInputError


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
    commands.add_parser(
        "install-packages", help="install or repair the packages that this device's roles need"
    )
    permission = commands.add_parser(
        "automatic-packages", help="allow or forbid the agent to install packages by itself"
    )
    permission.add_argument("state", choices=("on", "off"), help="whether it may")
    captures = commands.add_parser("captures", help="allow or forbid packet captures from the portal")
    captures.add_argument("state", choices=("on", "off"), help="whether they are allowed")
    given = parser.parse_args()
    if os.geteuid():
        raise SystemExit("Run this command as root.")
    logging.basicConfig(level=logging.ERROR, format="%(message)s")
    service = Service(given.folder.absolute())
    if given.command == "uninstall":
        uninstall(service, deletes_data=given.delete_data)
    elif not service.archive.exists():
        raise SystemExit(f"No agent is installed in {service.folder}. Name its directory with --folder.")
    elif given.command == "automatic-packages":
        packages.permission_set(service.folder, is_allowed=given.state == "on")
        print(f"Automatic installation of packages is {given.state}.")
    elif given.command == "captures":
        captures_set(service.state_dir, is_allowed=given.state == "on")
        print(f"Packet captures are {given.state}.")
    else:
        try:
            _packages_install(service)
        except (InvalidInputError, OSError, subprocess.CalledProcessError) as error:
            raise SystemExit(f"The packages could not be installed: {error}") from error


def _packages_install(service: Service) -> None:
    roles = DesiredStore(service.state_dir / "desired.json").load()
    subprocess.run(packages.install_command(service.folder, roles), check=True)
    # This process may run on a Python that does not see the environment.
    libraries = {name for role in roles if role in DECLARED for name in DECLARED[role].pypi_packages}
    missing = {*packages.missing_packages(roles)} - libraries
    if missing := missing | packages.unusable_libraries(service.folder, roles):
        raise SystemExit(f"Still missing: {', '.join(sorted(missing))}.")
    print("All packages are installed. The agent uses them within a minute.")


if __name__ == "__main__":
    main()

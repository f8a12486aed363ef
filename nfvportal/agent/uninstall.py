"""Removes the agent from a machine, and restores the settings that enrolment recorded."""

import asyncio
import contextlib
import shutil
from pathlib import Path
from typing import Final

from nfvportal.agent.environment import CURRENT, STAGED
from nfvportal.agent.files import read_json, replace_json
from nfvportal.agent.outbox import Outbox
from nfvportal.agent.packages import LOG, PERMISSION, SCRIPT
from nfvportal.agent.portal_routes import ROUTES
from nfvportal.agent.role import LastingRole
from nfvportal.agent.role_host import HostedContext
from nfvportal.agent.roles import KEEPING_DATA, ROLES, load_role
from nfvportal.agent.service import Service
from nfvportal.agent.signatures import KEYS_FILE
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.sysctls import (
    FORWARDING,
    MANAGED,
    managed_sysctls,
    read_sysctl,
    restore_sysctls,
)

RECORD: Final = "before.json"
# What enrolment and updates put into the folder, which may hold other things too.
OWN_FILES: Final = (
    CURRENT,
    STAGED,
    "token",
    KEYS_FILE,
    RECORD,
    PERMISSION,
    SCRIPT,
    LOG,
    "agent.previous",
    "agent.new",
    "agent.zip",
)


def settings_record(service: Service) -> None:
    """Record the machine's settings, unless an agent has run on it and changed them."""
    if not service.state_dir.exists():
        replace_json(service.folder / RECORD, {"sysctls": managed_sysctls()})


def uninstall(service: Service, *, deletes_data: bool) -> None:
    """Undo all roles and delete the agent. After a failure, the agent's files stay for another attempt.

    Raises:
        SystemExit: says what failed.
    """
    if not service.archive.exists():
        raise SystemExit(f"No agent is installed in {service.folder}. Name its directory with --folder.")
    try:
        recorded = read_json(service.folder / RECORD, {}).get("sysctls")
        is_service = service.is_installed
        if is_service:
            service.stop()
        if pid := _process_of(service):
            raise SystemExit(f"The agent still runs as process {pid}. Stop it, and try again.")
        # Forwarding ends before the firewall does.
        restore_sysctls(
            {name: value for name, value in (recorded or {}).items() if name in FORWARDING.values()}
        )
        asyncio.run(_roles_withdraw(service.state_dir))
        ROUTES.close()
        restore_sysctls(recorded or {})
        if is_service:
            service.remove()
            _kernel_cache_delete()
        kept = _files_delete(service, deletes_data=deletes_data)
    except (InvalidInputError, OSError) as error:
        raise SystemExit(f"The agent could not be uninstalled: {error}") from error
    print("The agent is uninstalled, with any firewall rules that it made. System packages stay.")
    print("Delete the device in the portal, if you have not: until then, it only appears offline there.")
    for folder in kept:
        print(f"Kept the data in {folder}. Delete it when you no longer need it.")
    if recorded is None:
        print(
            "This device was enrolled before settings were recorded. Until a reboot, these may differ from yours:"
        )
        print("\n".join(f"  {name.replace('/', '.')}" for name in MANAGED))
    if any(read_sysctl(name) == "1" for name in FORWARDING.values()):
        print("Forwarding is still on, without the agent's firewall.")


def _process_of(service: Service) -> int:
    """Return the process of an agent that runs on this state, as in the foreground; 0 if there is none."""
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            if {b"nfvportal.agent", bytes(service.state_dir)} <= set(path.read_bytes().split(b"\0")):
                return int(path.parent.name)
    return 0


async def _roles_withdraw(state_dir: Path) -> None:
    """Withdraw each role that ever ran, so that a damaged desired state does not matter."""
    for name in (name for name in reversed(ROLES) if (state_dir / name).is_dir()):
        try:
            role = load_role(name, HostedContext("", name, state_dir / name, Outbox(""), None))
        except ImportError:  # so it never changed anything
            continue
        if isinstance(role, LastingRole):
            await role.withdraw()
        await role.close()


def _kernel_cache_delete() -> None:
    """Delete what the service compiled. One that ran in a shell may share that directory with a portal."""
    cache = Path("~root/.cache").expanduser()
    shutil.rmtree(cache / "nfvportal", ignore_errors=True)
    with contextlib.suppress(OSError):  # it is not empty
        cache.rmdir()


def _files_delete(service: Service, *, deletes_data: bool) -> list[Path]:
    """Return the directories that stay because they hold users' data."""
    holders = [] if deletes_data else [service.state_dir / name for name in sorted(KEEPING_DATA)]
    kept = [folder for folder in holders if any(folder.glob("*"))]
    paths = [*service.state_dir.glob("*"), *(service.folder / name for name in OWN_FILES)]
    for path in (path for path in paths if path not in kept):
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink(missing_ok=True)
    for folder in (service.state_dir, service.folder):
        with contextlib.suppress(OSError):  # it is not empty
            folder.rmdir()
    return kept

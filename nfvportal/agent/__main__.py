"""``python -m nfvportal.agent``: run the agent of one device."""

import argparse
import asyncio
import logging
import os
import signal
import sys
from contextlib import suppress
from pathlib import Path
from random import Random

from nfvportal.agent.packages import switch_python
from nfvportal.agent.portal import Portal
from nfvportal.agent.recent_log import RecentLog
from nfvportal.agent.roles import ROLES
from nfvportal.agent.runner import Agent, AgentOptions
from nfvportal.agent.service import service_prepare
from nfvportal.agent.standby import start_marker
from nfvportal.agent.updates import running_archive, start_again
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.confinement import cgroup
from nfvportal.datapath.linux.confinement.private import keep_private


def _options(arguments: list[str]) -> AgentOptions:
    parser = argparse.ArgumentParser(prog="nfvportal.agent", description="Run the agent of a device.")
    parser.add_argument("--device", required=True, help="name of this device in the inventory")
    parser.add_argument("--token-file", type=Path, help="file with the device token; not needed offline")
    parser.add_argument(
        "--portal", required=True, help="unix:/path, ws://host:port, wss://host, or none (offline)"
    )
    parser.add_argument(
        "--state-dir", type=Path, required=True, help="directory for the desired state and queued events"
    )
    parser.add_argument("--roles", default=",".join(ROLES), help="roles this device offers, comma separated")
    parser.add_argument(
        "--journal", action="store_true", help="also write events and samples to journal.jsonl"
    )
    given = parser.parse_args(arguments)
    try:
        portal = None if given.portal == "none" else Portal(given.portal)
    except InvalidInputError as error:
        parser.error(str(error))
    if portal is not None and given.token_file is None:
        parser.error("--token-file is required to connect to a portal")
    roles = tuple(role for role in given.roles.split(",") if role)
    if unknown := [role for role in roles if role not in ROLES]:
        parser.error(f"unknown roles {', '.join(unknown)}; available roles: {', '.join(ROLES)}")
    return AgentOptions(given.device, given.token_file, portal, given.state_dir, roles, given.journal)


async def _main(options: AgentOptions) -> Path | None:
    """Run the agent; return the archive that should take over, if any."""
    agent = Agent(options, Random())  # noqa: S311  jitter, not secrets
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGTERM, lambda: agent.stop(may_come_back=True))
    loop.add_signal_handler(signal.SIGINT, agent.stop)
    loop.add_signal_handler(signal.SIGHUP, agent.reload)
    await agent.run()
    return agent.next_archive


if __name__ == "__main__":
    logging.basicConfig(
        level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s %(message)s", stream=sys.stderr
    )
    logging.getLogger().addHandler(RecentLog())
    logging.getLogger("websockets").setLevel(logging.WARNING)
    given = _options(sys.argv[1:])
    with suppress(OSError):  # a first start has no directory yet
        start_marker(given.state_dir).write_text(str(os.getpid()))
    if archive := running_archive():
        switch_python(archive.parent)
    keep_private(filter(None, (given.token_file, given.state_dir)))
    service_prepare(archive)
    next_archive = asyncio.run(_main(given))
    cgroup.remove_unused()
    if next_archive:
        start_again(next_archive)

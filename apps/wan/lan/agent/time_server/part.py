"""Lets the system's chrony answer the site's networks. It also keeps the gateway's own clock.

chrony loses run-time settings when it restarts, so the part applies them in every pass.
"""

import asyncio
import contextlib
from collections.abc import Collection, Mapping

from apps.wan.diagnostics.engine.diagnosis import Result
from apps.wan.shared.agent.part import GatewayState, Part
from nfvportal.agent.files import read_json, replace_json
from nfvportal.agent.role import RoleContext
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import CommandError, has_program, run_program


class TimePart(Part):
    """Serves NTP, on a standby gateway too."""

    name = "time_server"

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._record = context.state_dir / "time_clients.json"
        self._report: Mapping[str, str] = {}

    async def reconcile(self) -> None:
        """Allow the networks, and check that chrony has the time."""
        lan, before = self.state.settings.lan, self._report
        prefixes = [
            *(one for each in lan.networks for one in each.prefixes),
            *(each.prefix for each in lan.routes),
        ]
        if not (lan.serves_time and prefixes):
            await self.withdraw()
            return
        problem = await asyncio.to_thread(self._serve, prefixes)
        self._report = {"name": "time", "problem": problem}
        self.state.has_news |= self._report != before
        fix = "Check chrony on the gateway, or turn Serve time off on the site's LAN tab."
        failures = [Result("lan", "failed", f"Hosts get no time: {problem}.", fix)] if problem else []
        self.state.set_findings(self, failures)

    def report(self) -> Mapping[str, object]:
        """Return why hosts get no time."""
        return {"time": [self._report]} if self._report else {}

    async def withdraw(self) -> None:
        """Deny the networks again."""
        if self._report or self._record.exists():
            with contextlib.suppress(InvalidInputError, CommandError):  # without chrony, nothing is allowed
                await asyncio.to_thread(self._allow, ())
            self._record.unlink(missing_ok=True)
            self._report = {}
            self.state.set_findings(self, [])

    def _serve(self, prefixes: Collection[str]) -> str:
        if not has_program("chronyc"):
            return "chrony is not installed on the gateway"
        try:
            tracking = self._allow(prefixes)
        except CommandError as error:
            return f"chrony does not take commands ({error.reason.strip()})"
        return "chrony has no working time source" if "Not synchronised" in tracking else ""

    def _allow(self, prefixes: Collection[str]) -> str:
        """Return chrony's report on the clock."""
        former = [each for each in read_json(self._record, []) if each not in prefixes]
        commands = [*(f"deny {each}" for each in former), *(f"allow {each}" for each in prefixes)]
        if read_json(self._record, []) != list(prefixes):
            replace_json(self._record, [*former, *prefixes])
        output = run_program("chronyc", "-n", "-m", *commands, "tracking") if commands else ""
        if output.count("200 OK") < len(commands):
            raise CommandError("chronyc", output.partition("\n")[0])
        if former:
            replace_json(self._record, list(prefixes))
        return output

"""What keepalived reads to rank this gateway: the score of its uplinks, and a script that checks the agent.

The agent creates a file every second, and the script deletes it. If the other gateway takes over while the agent is
dead, the script also removes what would compete with it: tunnels with the same key, LAN addresses, DHCP and BGP.
"""

import math
import shlex
import shutil
from collections.abc import Collection
from pathlib import Path
from typing import Final

from apps.wan.formats.gateway_spec import GatewaySettings
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.standby.agent.health import AGENT_SCORE
from nfvportal.agent.files import memory_folder, replace_text
from nfvportal.agent.standby import start_marker
from nfvportal.datapath.linux.numbers import PUBLIC_ADDRESS_PROTOCOL

CHECK_INTERVAL_S: Final = 2
# An agent that is starting gets 60 more checks in all, however often it starts.
_TRACKING: Final = """\
vrrp_script agent {{
  script "/bin/sh {folder}/check.sh"
  interval {interval_s}
  timeout 60
  fall {fall}
  rise 1
  weight {weight}
}}
track_file uplinks {{
  file "{folder}/score"
}}
"""
_SCRIPT: Final = """\
exec 2>/dev/null
PATH=$PATH:/usr/sbin:/sbin
cd {folder} || exit 1
rm alive && rm -f waited && exit 0
kill -0 "$(cat {starting})" && echo >>waited && [ "$(wc -l <waited)" -le 60 ] && exit 0
[ -e was-active ] && held=$(ip -o address show to {shared}) && [ -z "$held" ] || exit 1
rm was-active
for name in dnsmasq-base bird2 conntrackd charon ipsec-bird; do
    pid=$(cat {state_dir}/$name.pid) && grep -qF {state_dir}/$name.conf /proc/$pid/cmdline && kill $pid
done
ip -Numeric neighbour show proxy | grep -w 'proto {protocol}' | while read -r address _ name _; do
    ip neighbour delete proxy "$address" dev "$name"
done
ip -force -batch - <<'END'
{commands}
END
exit 1
"""


class Watchdog:
    """Its files are in ``folder``, which is in memory where possible."""

    def __init__(self, state_dir: Path) -> None:
        self._state_dir = state_dir.absolute()
        self._starting = start_marker(self._state_dir.parent)
        self.folder = memory_folder(state_dir, "standby")

    def tracking(self, agent_timeout_s: int) -> str:
        """Return keepalived's settings that read the files."""
        fall = math.ceil(agent_timeout_s / CHECK_INTERVAL_S)
        return _TRACKING.format(
            folder=self.folder, interval_s=CHECK_INTERVAL_S, fall=fall, weight=AGENT_SCORE
        )

    def prepare(self, settings: GatewaySettings, pairs: Collection[PairSpec]) -> None:
        """Write the files, before keepalived reads them."""
        assert settings.standby is not None
        self.folder.mkdir(mode=0o700, exist_ok=True)
        commands = [
            *(f"address delete {address} dev {name}" for name, address in settings.standby.addresses[1:]),
            *(
                f"address delete {one} dev {each.device}"
                for each in settings.lan.networks
                for one in each.addresses
            ),
            *(f"link delete dev {link.interface}" for pair in pairs for link in pair.links if link.tunnel),
        ]
        script = _SCRIPT.format(
            folder=shlex.quote(str(self.folder)),
            state_dir=shlex.quote(str(self._state_dir)),
            starting=shlex.quote(str(self._starting)),
            shared=settings.standby.addresses[0][1].partition("/")[0],
            protocol=PUBLIC_ADDRESS_PROTOCOL,
            commands="\n".join(commands),
        )
        self._write("check.sh", script)
        if not (self.folder / "score").exists():
            self.feed(0, is_active=False)

    def feed(self, score: int, *, is_active: bool) -> None:
        """Show that the agent runs, and set the score."""
        self._write("score", f"{score}\n")
        (self.folder / "alive").touch()
        self._starting.unlink(missing_ok=True)
        if is_active:
            (self.folder / "was-active").touch()

    def remove(self) -> None:
        """Delete the files."""
        shutil.rmtree(self.folder, ignore_errors=True)

    def _write(self, name: str, text: str) -> None:
        path = self.folder / name
        if not path.exists() or path.read_text() != text:
            replace_text(path, text, 0o644)

"""``python -m nfvportal.agent.join``: make this machine a device of a portal. Run by the line that the portal shows.

Everything lies in one folder: this archive, the token, the agent's state. Where systemd runs, a unit keeps the agent
alive; elsewhere it runs in the foreground.
"""

import argparse
import json
import os
import ssl
import subprocess
import sys
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

from nfvportal.agent.files import replace_text
from nfvportal.agent.packages import permission_set
from nfvportal.agent.service import Service
from nfvportal.agent.uninstall import settings_record
from nfvportal.datapath.linux.detached import SYSTEMD
from nfvportal.sdk.tls import client_context

ANSWER_WITHIN_S = 30


def interfaces() -> list[dict[str, Any]]:
    """Return the interfaces of this machine, without its loopback."""
    listed = subprocess.run(["ip", "-j", "address"], check=True, capture_output=True, text=True).stdout
    return [
        {
            "name": row["ifname"],
            "mac": row["address"] if row.get("link_type") == "ether" else "",
            "addresses": [
                f"{one['local']}/{one['prefixlen']}" for one in row["addr_info"] if one["scope"] == "global"
            ],
        }
        for row in json.loads(listed)
        if "LOOPBACK" not in row["flags"]
    ]


def enrol(portal: str, code: str) -> dict[str, str]:
    """Return this device's name and token.

    Raises:
        SystemExit: the portal refused, did not answer, or has an untrusted certificate; says which.
    """
    body = json.dumps({"code": code, "interfaces": interfaces()}).encode()
    request = urllib.request.Request(  # noqa: S310  # the address that the line was fetched from
        f"{portal}/api/v1/inventory/join/", body, {"Content-Type": "application/json"}
    )
    try:
        with urllib.request.urlopen(request, timeout=ANSWER_WITHIN_S, context=client_context()) as answer:  # noqa: S310
            return dict(json.load(answer))
    except urllib.error.HTTPError as error:
        raise SystemExit(error.read().decode(errors="replace")) from error
    except OSError as error:
        if isinstance(cause := getattr(error, "reason", None), ssl.SSLCertVerificationError):
            raise SystemExit(
                f"The certificate of {portal} was rejected: {cause.verify_message.rstrip('.')}. Check the host "
                "name and this machine's clock, and add a private CA to the system's trust store."
            ) from error
        raise SystemExit(f"{portal} is unreachable: {error}") from error


def main() -> None:
    """Enrol, store what the portal answered, and start the agent."""
    parser = argparse.ArgumentParser(prog="join", description="Enrol this machine as a device of a portal.")
    parser.add_argument("portal", help="URL of the portal")
    parser.add_argument("code", help="enrolment code from the device's page")
    parser.add_argument("--folder", type=Path, required=True, help="directory that contains agent.zip")
    parser.add_argument(
        "--foreground", action="store_true", help="run the agent in this shell, without systemd"
    )
    parser.add_argument(
        "--no-automatic-packages",
        action="store_true",
        help="forbid the agent to install packages for later roles",
    )
    given = parser.parse_args()
    answer = enrol(given.portal, given.code)
    service, token = Service(given.folder), given.folder / "token"
    settings_record(service)
    permission_set(given.folder, is_allowed=not given.no_automatic_packages)
    replace_text(token, answer["token"] + "\n")
    command = [
        sys.executable, "-m", "nfvportal.agent", "--device", answer["device"], "--token-file", str(token),
        "--portal", given.portal.replace("http", "ws", 1), "--state-dir", str(service.state_dir),
    ]  # fmt: skip
    if given.foreground or not SYSTEMD.exists():
        print(f"{answer['device']} is enrolled. The agent runs in this shell, without systemd.", flush=True)
        os.execve(sys.executable, command, {**os.environ, "PYTHONPATH": str(service.archive)})  # noqa: S606  # no shell
    try:
        service.install(command)
    except OSError as error:
        raise SystemExit(f"The service could not be installed: {error}") from error
    os.sync()  # installers often unplug the machine next
    print(f"{answer['device']} is enrolled. Agent log: journalctl -u nfvportal-agent")


if __name__ == "__main__":
    main()

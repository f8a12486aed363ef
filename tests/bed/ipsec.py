"""Another firm's firewall: a strongSwan that the test configures by hand, with ESP in userspace."""

import contextlib
import shutil
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from apps.wan.ipsec.agent.vici import Vici
from nfvportal.server.setup import tool_path
from tests.bed.network import inside
from tests.bed.processes import Processes
from tests.support.waiting import wait_until

PROGRAM = shutil.which("charon-systemd", path=tool_path())
needs_strongswan = pytest.mark.skipif(not PROGRAM, reason="needs charon-systemd")
KEY = "correct horse battery staple"
SETTINGS = """
charon-systemd {{
  load_modular = no
  load = random nonce x509 constraints pubkey pkcs1 pkcs8 pem openssl hmac kdf kernel-libipsec kernel-netlink \
socket-default vici
  cookie_threshold_ip = 100
  block_threshold = 100
  plugins {{
    vici {{
      socket = unix://{socket}
    }}
  }}
}}
"""


class Firewall:
    """A responder. ``call`` makes it initiate instead."""

    def __init__(self, socket: Path) -> None:
        self._socket = socket

    def configure(
        self,
        own_id,
        gateway_id,
        children,
        *,
        key=KEY,
        ike="aes256gcm16-prfsha256-ecp256",
        esp="aes256gcm16-ecp256",
        issued=None,
        authority="",
    ):
        """Replace its connection, and end the SAs of the former one.

        Args:
            children: its own networks and the gateway's, for each child SA.
            issued, authority: its certificate, and the CA of the gateway's.
        """
        local, remote = {"auth": "psk"}, {"auth": "psk"}
        secret = "load-shared", {"type": "IKE", "data": key}
        if issued:
            local = {"auth": "pubkey", "certs": [issued.certificate]}
            remote = {"auth": "pubkey", "cacerts": [authority]}
            secret = "load-key", {"type": "any", "data": issued.private_key}
        self._connection = connection = {
            "version": 2,
            "proposals": [ike],
            "local": local | {"id": own_id},
            "remote": remote | {"id": gateway_id},
            "children": {
                f"networks{at}": {"local_ts": near, "remote_ts": far, "esp_proposals": [esp]}
                for at, (near, far) in enumerate(children)
            },
        }
        with Vici(self._socket) as vici:
            vici.call("clear-creds")
            vici.call(*secret)
            vici.call("load-conn", {"office": connection})
            with contextlib.suppress(OSError):  # there may be none
                vici.call("terminate", {"ike": "office", "force": "yes", "timeout": -1})

    def call(self, address: str) -> None:
        """Negotiate the first child SA with a peer."""
        with Vici(self._socket) as vici:
            vici.call("load-conn", {"office": self._connection | {"remote_addrs": [address]}})
            vici.call("initiate", {"child": "networks0", "timeout": -1})

    def associations(self) -> list[dict]:
        """Return its established IKE SAs."""
        with Vici(self._socket) as vici:
            vici.subscribe("list-sa")
            vici.call("list-sas")
            return [
                each for event in vici.events() for each in event.values() if each["state"] == "ESTABLISHED"
            ]

    def rekey(self, **which: str) -> None:
        with Vici(self._socket) as vici:
            vici.call("rekey", which)


@contextlib.contextmanager
def firewall(machine: str) -> Iterator[Firewall]:
    with TemporaryDirectory() as name, Processes(Path(name)) as processes:
        settings, socket = Path(name, "strongswan.conf"), Path(name, "vici")
        settings.write_text(SETTINGS.format(socket=socket))
        processes.start("charon", inside(machine, "env", f"STRONGSWAN_CONF={settings}", PROGRAM))
        wait_until(socket.exists, "the peer's strongSwan starts")
        yield Firewall(socket)

"""What strongSwan is given for a tunnel. The keys are those of swanctl.conf(5)."""

import hashlib
import re
from dataclasses import dataclass
from functools import cached_property
from itertools import product
from typing import Final

from apps.wan.formats.ipsec_spec import IpsecPeer, IpsecTunnel
from apps.wan.ipsec.agent.vici import Message
from apps.wan.ipsec.engine.values import ESP_REKEY_S, IKE_REKEY_S, with_prf
from nfvportal.datapath.linux.numbers import IPSEC_INTERFACE_IDS

DPD_DELAY_S: Final = 5
_ANYWHERE: Final = "0.0.0.0/0"
_CERTIFICATE: Final = re.compile("-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", re.DOTALL)


@dataclass(frozen=True)
class Connection:
    """A tunnel on the uplink that it uses now.

    Args:
        source: the gateway's address on that uplink.
        is_userspace: all tunnels share an interface, so only their selectors keep them apart.
    """

    peer: IpsecPeer
    tunnel: IpsecTunnel
    uplink: str
    source: str
    is_userspace: bool

    @cached_property
    def name(self) -> str:
        """Changes with any setting, so that a later run of the agent sees what strongSwan has to renegotiate."""
        digest = hashlib.sha256(repr((self.settings, self.secret)).encode()).hexdigest()
        return f"{self.peer.name}-{self.tunnel.number}-{digest[:8]}"

    @property
    def secret(self) -> tuple[str, Message]:
        """The command that loads it, and its message."""
        if self.peer.certificate:
            return "load-key", {"type": "any", "data": self.peer.private_key}
        return "load-shared", {"type": "IKE", "data": self.tunnel.key, "owners": [self.tunnel.remote_id]}

    @cached_property
    def settings(self) -> Message:
        """The IKE SA, and the child SAs under ``children``."""
        peer = self.peer
        local: Message = {"auth": "psk"}
        remote: Message = {"auth": "psk"}
        if peer.certificate:
            local = {"auth": "pubkey", "certs": [f"{peer.certificate}\n"]}
            authorities = [f"{each}\n" for each in _CERTIFICATE.findall(peer.ca_certificate)]
            remote = {"auth": "pubkey", "cacerts": authorities}
        return {
            "version": 2,
            "local_addrs": [self.source],
            "remote_addrs": [self.tunnel.address],
            "proposals": list(map(with_prf, peer.ike_proposals)),
            "mobike": "no",  # the agent selects the uplink, by checks that strongSwan lacks
            "unique": "replace",
            "keyingtries": 0,
            "dpd_delay": DPD_DELAY_S,
            "rekey_time": IKE_REKEY_S,
            "send_cert": "always",
            "local": local | ({"id": peer.local_id} if peer.local_id else {}),
            "remote": remote | {"id": self.tunnel.remote_id},
            "children": {f"child{at}": self._child(*each) for at, each in enumerate(self._selectors())},
        }

    def _selectors(self) -> list[tuple[list[str], list[str]]]:
        peer = self.peer
        if peer.has_narrow_selectors:
            return [([near], [far]) for near, far in product(peer.local_prefixes, peer.prefixes)]
        own = [*peer.prefixes, *filter(None, [self.tunnel.neighbour])]
        return [([_ANYWHERE], own if self.is_userspace else [_ANYWHERE])]

    def _child(self, local: list[str], remote: list[str]) -> Message:
        interface_id = 0 if self.is_userspace else IPSEC_INTERFACE_IDS[self.tunnel.number]
        return {
            "local_ts": local,
            "remote_ts": remote,
            "esp_proposals": self.peer.esp_proposals,
            "rekey_time": ESP_REKEY_S,
            "dpd_action": "restart",  # also while the agent is stopped
            "if_id_in": interface_id,
            "if_id_out": interface_id,
        }

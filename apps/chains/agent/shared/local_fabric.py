"""The fabric of a device that is both classifier and chain server: one virtual interface for each of the two.

Without a physical fabric they are a veth pair. With one they are macvlans on it, which reach each other and the other
servers. The portal chooses their MAC addresses, so these are the same after a reboot.
"""

import json
import socket
import threading
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from apps.chains.formats.device_spec import FABRIC_MTU, LocalFabricSpec
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import read_record
from nfvportal.datapath.linux.commands import CommandError, run_command
from nfvportal.datapath.plane.packet_socket import mtu_ensure, mtu_of

# Of a veth pair: the longest packet that a chain takes (9,216 bytes), and the fabric's header.
VETH_MTU = 9254
# Both roles of the agent ask for the same interfaces.
_lock = threading.Lock()


@dataclass(frozen=True, slots=True)
class LocalFabric:
    """``parent``: the physical fabric, or empty. ``ends``: the two interfaces with their MAC addresses."""

    parent: str
    ends: Mapping[str, str]

    @property
    def is_present(self) -> bool:
        """Whether both interfaces exist."""
        return self.ends.keys() <= _interface_names()

    def ensure(self) -> None:
        """Create the interfaces, or replace them if they differ.

        Raises:
            InvalidInputError: the kernel refuses.
        """
        try:
            with _lock:
                if not self._is_as_wanted():
                    self._delete()
                    self._create()
                for name in self.ends:
                    mtu_ensure(name, mtu_of(self.parent) if self.parent else VETH_MTU)
                for name in filter(None, (self.parent, *self.ends)):
                    run_command(["ip", "link", "set", "dev", name, "up"])
        except OSError as error:
            reason = error.reason if isinstance(error, CommandError) else error.strerror
            where = f" on {self.parent}" if self.parent else ""
            raise InvalidInputError(
                "", f"cannot create {' and '.join(self.ends)}{where}: {reason}"
            ) from error

    def remove(self) -> None:
        """Delete the interfaces."""
        with _lock:
            self._delete()

    def _is_as_wanted(self) -> bool:
        links = {row["ifname"]: row for row in json.loads(run_command(["ip", "-j", "link"]))}
        return all(
            name in links
            and (links[name].get("address"), links[name].get("link")) == (mac, self.parent or other)
            for (name, mac), other in zip(self.ends.items(), reversed(list(self.ends)), strict=True)
        )

    def _create(self) -> None:
        first, second = (
            ["name", name, "address", mac, "mtu", str(FABRIC_MTU)] for name, mac in self.ends.items()
        )
        if self.parent:
            mtu_ensure(self.parent, FABRIC_MTU)
            for end in (first, second):
                run_command(
                    ["ip", "link", "add", "link", self.parent, *end, "type", "macvlan", "mode", "bridge"]
                )
        else:
            run_command(["ip", "link", "add", *first, "type", "veth", "peer", *second])

    def _delete(self) -> None:
        for name in self.ends:
            if name in _interface_names():  # deleting one end of a veth pair deletes the other
                run_command(["ip", "link", "delete", "dev", name])


def local_fabric_of(spec: Mapping[str, Any]) -> LocalFabric | None:
    """Return the local fabric of a classifier's or server's spec, if it has one.

    Raises:
        InvalidInputError: a field breaks its limit.
    """
    if spec.get("local_fabric") is None:
        return None
    wanted = read_record(LocalFabricSpec, "local_fabric", spec["local_fabric"])
    return LocalFabric(wanted.parent, {name: mac.to_json() for name, mac in wanted.ends.items()})


def _interface_names() -> set[str]:
    return {name for _, name in socket.if_nameindex()}

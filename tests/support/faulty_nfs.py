"""NFs that misbehave on request. ``nf_packages`` installs this file as a package."""

import os
import random
import signal
import sys
import time

from nfvportal.sdk.nf import FIVE_TUPLE, InvalidInputError, NetworkFunction, Profile, Verdict


def misbehave(fault):
    match fault:
        case "raise":
            raise KeyError("on\0purpose")
        case "reject":
            raise InvalidInputError("params.at_start", "is not acceptable")
        case "exit":
            sys.exit(3)
        case "crash":
            os.kill(os.getpid(), signal.SIGKILL)
        case "hang":
            time.sleep(600)


class Filter(NetworkFunction):
    """Numbers the packets of each connection in the TOS byte, and misbehaves on one port."""

    profile = Profile(reads=FIVE_TUPLE, writes=["ip_tos"], drops=True, state="flow")
    parameters = {
        "properties": {
            "fault": {"type": "string", "default": ""},
            "at_start": {"type": "string", "default": ""},
            "port": {"type": "integer", "default": 8023},
        }
    }

    def setup(self):
        misbehave(self.params["at_start"])
        self.total = 0

    def process(self, packet):
        self.total += 1
        if self.profile.writes:
            packet.ip_tos = self.state[packet.connection_key] = (
                self.state.get(packet.connection_key, 0) + 1
            ) % 256
        verdict = self.fault(packet) if packet.dst_port == self.params["port"] else Verdict.PASS
        self.count("seen")
        return verdict

    def fault(self, packet):
        match self.params["fault"]:
            case "write":
                packet.dst_port = 9
            case "read":
                len(packet.payload)
            case "drop":
                return Verdict.DROP
            case "none":
                return None
            case "state":
                for number in range(1000):
                    self.state[number] = bytes(200)
            case "hidden_state":
                self.alert(f"packet {self.total}")
            case "random":
                self.alert(str(random.random()))
            case fault:
                misbehave(fault)
        return Verdict.PASS


class Passive(Filter):
    profile = Profile(reads=FIVE_TUPLE)


class Asker(NetworkFunction):
    """Drops flows that the portal says are blocked."""

    profile = Profile(reads=["src_port"], drops=True)
    queries = ["mptcp.connection"]

    def process(self, packet):
        output = self.view("mptcp.connection", src_port=packet.src_port).value
        self.emit("asked", port=packet.src_port)
        return Verdict.DROP if output and output["is_blocked"] else Verdict.PASS


class Searcher(NetworkFunction):
    """Drops a flow whose bytes contain a marker."""

    profile = Profile(reads=[*FIVE_TUPLE, "payload"], drops=True, state="flow", flags=["both_ways"])
    parameters = {"properties": {"marker": {"type": "string"}}}

    def process(self, packet):
        text = self.state.get(packet.flow_key, b"") + packet.payload
        self.state[packet.flow_key] = text[-100:]
        if self.params["marker"].encode() not in text:
            return Verdict.PASS
        self.alert("marker", "high", "7")
        return Verdict.DROP


class Sampler(NetworkFunction):
    """Drops what contains BAD, until a connection says DONE."""

    profile = Profile(reads=["payload"], drops=True, flags=["both_ways"])
    parameters = {"properties": {"releases_flows": {"type": "boolean", "default": False}}}

    def process(self, packet):
        if b"DONE" in packet.payload:
            self.release_flow()
        return Verdict.DROP if b"BAD" in packet.payload else Verdict.PASS

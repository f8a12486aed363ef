"""Makes a package's NF look like a built-in one, and contains its exceptions and profile violations."""

from collections.abc import Mapping
from dataclasses import replace

from apps.chains.engine.fields import WRITABLE, Field
from apps.chains.engine.nfs.alerts import Alert
from apps.chains.engine.nfs.network_function import FlowFunction, FlowTable
from apps.chains.engine.packages.guarded_packet import guarded_packet_class
from apps.chains.engine.packages.loading import action_profile, error_text, load_class
from apps.chains.engine.packets.packet import Packet
from apps.chains.engine.packets.protocols import UDP
from apps.chains.engine.packets.replies import REJECTION, Reply
from apps.chains.engine.profiles import StateScope
from nfvportal.sdk import nf as sdk
from nfvportal.sdk.nf_parameters import RELEASES_FLOWS
from nfvportal.sdk.nf_state import ENTRIES_MAX, State

_PASS, _DROP = sdk.Verdict.PASS, sdk.Verdict.DROP


def fault_message(kind: str, detail: str) -> str:
    """Return an entry of ``PackagedFunction.faults`` as text that follows the NF's name."""
    if kind == "error":
        return f"raised {detail}"
    action = {"read": "reads", "write": "writes", "drop": "drops", "reply": "sends", "state": "keeps"}[kind]
    return f"{action} {detail}, which its action profile does not declare"


def _reply_of(verdict: object, packet: Packet) -> Reply:
    """Return the reply that a result of ``process`` stands for; raise if it is none, or does not fit the packet."""
    if verdict is sdk.Verdict.REJECT:
        return REJECTION
    if not isinstance(verdict, sdk.Reply):
        raise TypeError(f"process must return a Verdict or a Reply, not {verdict!r}")
    if packet.proto != UDP:
        raise ValueError("only a UDP packet can get a Reply; return Verdict.REJECT for others")
    return Reply(verdict.payload)


class PackagedFunction(FlowFunction):
    """One instance. Creating it imports nothing: ``prepare`` does, in the process that will run it.

    Attributes:
        views: where its views get their results.
        planned_writes, may_drop: what its plan allows; the class's own profile applies as well.
        faults: kind and detail of what it did wrong. Like ``events``, the caller empties it.
        released: the flow key of the last packet, if the NF passed it and released its connection.
    """

    tables = ("flows",)

    def __init__(self, name: str, params: Mapping[str, object]) -> None:
        super().__init__()
        self.name, self.params = name, params
        self.flows: FlowTable[bytes] = FlowTable(ENTRIES_MAX)
        self.views = sdk.ViewSource({})
        self.planned_writes: frozenset[Field] = WRITABLE
        self.may_drop = True
        self.faults: dict[tuple[str, str], BaseException | None] = {}
        self.released = b""
        self._nf: sdk.NetworkFunction | None = None

    def prepare(self) -> dict[str, object]:
        """Import the class and run its ``setup``, unless that is done; raises what they raise."""
        if self._nf is None:
            self.start(load_class(self.name))
        return {}

    def start(self, nf_class: type[sdk.NetworkFunction]) -> sdk.NetworkFunction:
        """Create and return the package's object."""
        own = action_profile(nf_class.profile)
        self.profile = replace(
            own, writes=own.writes & self.planned_writes, drops=own.drops and self.may_drop
        )
        self._packet_class = guarded_packet_class(self.profile, self._report)
        self._state = State(self.flows.touch)
        self._nf = nf = nf_class(self.params, views=self.views, state=self._state)
        self.counters, self.events, self._raised = nf.counters, nf.events, nf.alerts
        if nf.state is not self._state or not isinstance(nf.events, list) or not isinstance(nf.alerts, list):
            raise AttributeError("setup must not replace the attributes state, counters, alerts and events")
        return nf

    def process(self, packet: Packet, at_us: int) -> bool:
        """Run the NF on an IP packet. After an exception its state is unchanged, and only a passive NF passes it."""
        self.released = b""
        if not packet.ip_version or packet.is_for_neighbours:
            return True
        nf = self._nf or self.start(load_class(self.name))
        changes, profile = self._state.changes, self.profile
        if changes:  # made by setup
            self._commit()
        key = packet.flow_key() if self.params.get(RELEASES_FLOWS) and packet.has_ports else b""
        try:
            verdict = nf.process(self._packet_class(packet, at_us))
            reply = None if verdict is _PASS or verdict is _DROP else _reply_of(verdict, packet)
        except BaseException as error:  # including SystemExit
            changes.clear()
            self.faults["error", error_text(error)] = error
            return not (profile.drops or profile.writes)
        finally:
            is_released, nf.is_flow_released = nf.is_flow_released, False
            if self._raised:
                self._take_alerts(packet)
        if changes:
            if profile.state is StateScope.NONE:
                self._report("state", "state")
            self._commit()
        if reply and not profile.replies:
            self._report("reply", "replies")
            return not profile.drops
        self.reply, self.released = reply, key if is_released and verdict is _PASS else b""
        if verdict is _DROP and not profile.drops:
            self._report("drop", "packets")
            return True
        return verdict is _PASS

    def _report(self, kind: str, detail: str) -> None:
        self.faults[kind, detail] = None

    def _commit(self) -> None:
        for key, value in self._state.changes.items():
            self.flows.put(key, value)
        self._state.changes.clear()

    def _take_alerts(self, packet: Packet) -> None:
        key = packet.flow_key()
        for signature, severity, rule_id in self._raised:
            self.alerts.append(Alert(signature, key, packet.has_ports, severity, rule_id))
        self._raised.clear()

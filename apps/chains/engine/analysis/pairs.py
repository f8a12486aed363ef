"""Which network functions of a chain may run side by side, and why the others may not.

Order rules, A before B. *ok*: both work on one buffer; *copy*: one of them gets its own, headers only where the
other alone needs the payload; *no*: A must have finished.

    A \\ B       | read          | write          | add/remove      | drop
    read         | ok            | copy, same fld | copy            | ok
    write        | no, same fld  | copy, same fld | copy *          | ok if the drop test reads no field that A writes
    add/remove   | no            | no             | no              | ok
    drop         | no            | no             | no              | no

    * no where B also writes the field: a header in front moves it, and the merge could not tell which one A meant.
    Nor where B writes the protocol: all fields then mean something else. Whoever writes it changes the structure.

A network function that drops goes first as a barrier: outputs would agree, but whoever runs beside it would see packets
that it should not, and remember them. Two ways relax that rule alone: ``output_only`` asks about outputs, and
``is_state_advisory`` is the operator's word that B's state may differ. Both still say *no* where B remembers and acts
(writes, drops, changes headers), since then other memory means other outputs.

What a profile must declare for this to be true:

- A write that does not happen to every packet (a rule may not match) reads the field as well: what is left is
  the value that came in. Else the merge would take an untouched original for the last word.
- ``ttl_dec`` is one decrement of the TTL. Decrements commute, so the merge adds them up; against whoever
  reads or writes the TTL in other ways the order stays.

Why pairs are enough for branches that are chains themselves. Call the pairs that the graph orders *ordered*;
every one of them keeps the order of the chain. Let j be a network function. (1) A packet reaches j exactly if
no k < j dropped it: a k that drops and runs beside j would be a pair with *no*, and who comes after j has a
greater index. (2) Each field that j reads has the value of the sequential chain: every k < j that writes it
is ordered before j (write-read is *no*), and of those the greatest index is the last: in a series because it
comes last, at a merge because the merge takes the last writer in chain order over all branches. (3)
Structure: whoever changes it and comes before j is ordered before j if j touches anything, and a block has
one such branch at most, which is the base of the merge. By (1) to (3) and induction over j every network
function sees what it would see in the sequential chain, in the same order, since all hops keep order; so its
state and its writes are equal, and by (2) with "who reads the output" as j, so is the output.

Source: the order rules of NFP (SIGCOMM 2017), section 4. Deviation: the starred cell, the TTL rule and the
limits of advisory state are ours.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from typing import Final

from apps.chains.engine.chain import Chain
from apps.chains.engine.fields import Field
from apps.chains.engine.hybrid import Verdict, VerdictKind
from apps.chains.engine.profiles import ActionProfile, Flag

_TTL: Final = frozenset({Field.IP_TTL})
_NONE: Final[frozenset[Field]] = frozenset()

FIELD_WORDS: Final[dict[Field, str]] = {
    Field.ETH_DST: "destination MAC address",
    Field.ETH_SRC: "source MAC address",
    Field.VLAN: "VLAN tag",
    Field.IP_SRC: "source address",
    Field.IP_DST: "destination address",
    Field.IP_PROTO: "protocol",
    Field.IP_TTL: "TTL",
    Field.IP_TOS: "DSCP/TOS byte",
    Field.IP_ID: "IP identification",
    Field.FLOW_LABEL: "flow label",
    Field.SRC_PORT: "source port",
    Field.DST_PORT: "destination port",
    Field.TCP_SEQ: "TCP sequence number",
    Field.TCP_ACK: "TCP acknowledgement number",
    Field.TCP_FLAGS: "TCP flags",
    Field.TCP_WINDOW: "TCP window",
    Field.LENGTH: "packet length",
    Field.RATE: "rate",
    Field.PAYLOAD: "payload",
}

FLAG_WORDS: Final[dict[Flag, str]] = {
    Flag.TERMINATES: "terminates connections, so its output packets differ from its input packets",
    Flag.GENERATES: "generates packets that other branches would not see",
    Flag.BUFFERS: "buffers and combines packets, so input and output do not correspond",
    Flag.DELAYS: "delays packets, and later NFs must see the delayed timing",
    Flag.TIME_DEPENDENT: "depends on packet timing, which parallel execution would change",
    Flag.RANDOM: "is nondeterministic, so equivalence cannot be verified",
    Flag.NOT_FIFO: "may reorder packets, and a merge relies on their order",
    Flag.L2_REWRITE: "rewrites MAC addresses, which also change at every hop between servers",
}


def reads_of(profile: ActionProfile) -> frozenset[Field]:
    """Return every field whose value matters: those read and those that a decision to drop depends on."""
    return profile.reads | profile.dropped_by


def writes_of(profile: ActionProfile) -> frozenset[Field]:
    """Return the fields that get a new value; a TTL that is only decremented is none of them."""
    return profile.writes - _TTL if decrements_ttl(profile) else profile.writes


def decrements_ttl(profile: ActionProfile) -> bool:
    """Whether it takes one off the TTL."""
    return Flag.TTL_DEC in profile.flags


def field_words(fields: Iterable[Field]) -> str:
    """Return fields as a phrase, in the order of the packet.

    >>> field_words([Field.DST_PORT, Field.IP_SRC, Field.IP_DST])
    'source address, destination address and destination port'
    """
    chosen = set(fields)
    words = [FIELD_WORDS[field] for field in Field if field in chosen]
    return " and ".join([", ".join(words[:-1]), words[-1]]) if len(words) > 1 else "".join(words)


@dataclass(frozen=True, slots=True)
class _Pair:
    first: ActionProfile
    second: ActionProfile
    a: str
    b: str
    is_state_advisory: bool
    output_only: bool

    def no(self, rule: str, reason: str, fields: frozenset[Field] = _NONE) -> Verdict:
        return Verdict(VerdictKind.NO, rule, fields, _sentence(reason))

    def copy(self, rule: str, reason: str, fields: frozenset[Field] = _NONE) -> Verdict:
        """Answer that both may run side by side, one of them on a copy: headers only if one of them can do with it."""
        if self.first.needs_payload and self.second.needs_payload:
            kind, means = VerdictKind.COPY_FULL, "a full copy"
        else:
            kind, means = VerdictKind.COPY_HEADER, "a copy of the headers"
        return Verdict(kind, rule, fields, _sentence(f"{reason}; with {means} they can run in parallel"))

    def is_advice_enough(self) -> bool:
        """Whether letting the second see more packets than it should leaves the output as it is."""
        second = self.second
        acts = bool(second.writes) or second.drops or second.changes_structure or decrements_ttl(second)
        if second.shared_state:
            # Even if it does not act on what it puts there, whoever shares it may.
            return False
        return not second.remembers or not acts


def _sentence(text: str) -> str:
    """End with a full stop; a name at the start keeps its letters."""
    return (text.replace("the ", "The ", 1) if text.startswith("the ") else text) + "."


def _flags(pair: _Pair) -> Verdict | None:
    both = ((pair.first, pair.a), (pair.second, pair.b))
    found = [(flag, name) for profile, name in both for flag in FLAG_WORDS if flag in profile.flags]
    if not found:
        return None
    return pair.no(
        f"flag_{found[0][0].value}", ". ".join(f"{name} {FLAG_WORDS[flag]}" for flag, name in found)
    )


def _shared_state(pair: _Pair) -> Verdict | None:
    name = pair.first.shared_state
    if not name or name != pair.second.shared_state:
        return None
    return pair.no("shared_state", f'{pair.a} and {pair.b} share "{name}", which depends on their order')


def _drop_first(pair: _Pair) -> Verdict | None:
    if not pair.first.drops:
        return None
    if not (pair.output_only or pair.is_state_advisory):
        reason = f"{pair.a} may drop packets, and {pair.b} must not see or count those"
        return pair.no("drop_state", reason)
    if not pair.is_advice_enough():
        reason = f"{pair.a} may drop packets, and {pair.b} would keep state for them that changes its output"
        return pair.no("drop_state_output", reason)
    return None


def _structure_first(pair: _Pair) -> Verdict | None:
    fields = reads_of(pair.second) | pair.second.writes
    if not pair.first.changes_structure:
        return None
    does = "adds or removes headers or bytes"
    if Field.IP_PROTO in pair.first.writes:
        does = "rewrites the protocol, which determines how later bytes are parsed"
    if pair.second.changes_structure:
        return pair.no("structure_structure", f"{pair.a} {does}, and {pair.b} changes the structure as well")
    if fields or decrements_ttl(pair.second):
        fields = fields or _TTL
        reason = f"{pair.a} {does}, and {pair.b} works on the {field_words(fields)} of the result"
        return pair.no("structure_first", reason, fields)
    return None


def _ttl(pair: _Pair) -> Verdict | None:
    first, second = decrements_ttl(pair.first), decrements_ttl(pair.second)
    if first and Field.IP_TTL in reads_of(pair.second):
        return pair.no("ttl_read", f"{pair.a} decrements the TTL that {pair.b} reads", _TTL)
    if (first and Field.IP_TTL in writes_of(pair.second)) or (
        second and Field.IP_TTL in writes_of(pair.first)
    ):
        reason = (
            f"one of {pair.a} and {pair.b} sets the TTL and the other decrements it, so the order matters"
        )
        return pair.no("ttl_write", reason, _TTL)
    return None


def _write_read(pair: _Pair) -> Verdict | None:
    fields = writes_of(pair.first) & reads_of(pair.second)
    if not fields:
        return None
    return pair.no("write_read", f"{pair.a} rewrites the {field_words(fields)} that {pair.b} reads", fields)


def _write_moved(pair: _Pair) -> Verdict | None:
    moved = frozenset(Field) if Field.IP_PROTO in pair.second.writes else writes_of(pair.second)
    fields = writes_of(pair.first) & moved
    if not fields or not pair.second.changes_structure:
        return None
    reason = f"{pair.a} rewrites the {field_words(fields)}, and {pair.b} puts another header or protocol in its place"
    return pair.no("write_moved", reason, fields)


def _write_write(pair: _Pair) -> Verdict | None:
    fields = writes_of(pair.first) & writes_of(pair.second)
    if not fields:
        return None
    return pair.copy("write_write", f"{pair.a} and {pair.b} both write the {field_words(fields)}", fields)


def _read_write(pair: _Pair) -> Verdict | None:
    fields = reads_of(pair.first) & writes_of(pair.second)
    if decrements_ttl(pair.second):
        fields |= reads_of(pair.first) & _TTL
    if not fields:
        return None
    return pair.copy(
        "read_write", f"{pair.b} rewrites the {field_words(fields)} that {pair.a} must read unchanged", fields
    )


def _ttl_both(pair: _Pair) -> Verdict | None:
    if not (decrements_ttl(pair.first) and decrements_ttl(pair.second)):
        return None
    return pair.copy(
        "ttl_both", f"{pair.a} and {pair.b} both decrement the TTL, and the merge applies both", _TTL
    )


def _structure_second(pair: _Pair) -> Verdict | None:
    if not pair.second.changes_structure:
        return None
    fields = reads_of(pair.first) | pair.first.writes
    if fields or decrements_ttl(pair.first):
        fields = fields or _TTL
        reason = f"{pair.b} adds or removes headers or bytes, and {pair.a} needs the original packet"
        return pair.copy("touch_structure", reason, fields)
    return None


def _independent(pair: _Pair) -> Verdict:
    if pair.first.drops:
        reason = f"{pair.a} may drop packets that {pair.b} sees: its state is advisory, or only output counts"
        return Verdict(VerdictKind.OK, "drop_advisory", _NONE, _sentence(reason))
    reason = f"neither {pair.a} nor {pair.b} writes a field that the other uses"
    return Verdict(VerdictKind.OK, "independent", _NONE, _sentence(reason))


# The first rule that applies decides; refusals come before copies, and all that apply are told.
_RULES: Final[tuple[Callable[[_Pair], Verdict | None], ...]] = (
    _flags, _shared_state, _drop_first, _structure_first, _ttl, _write_read, _write_moved, _write_write, _read_write,
    _ttl_both, _structure_second,
)  # fmt: skip


def pair_verdict(
    first: ActionProfile,
    second: ActionProfile,
    *,
    is_state_advisory: bool = False,
    output_only: bool = False,
    first_name: str = "the first",
    second_name: str = "the second",
) -> Verdict:
    """Return whether two network functions, in this order in their chain, may run side by side.

    Args:
        first, second: what they do.
        is_state_advisory: the operator lets the state of ``second`` differ from the sequential chain's.
        output_only: ask about output packets alone, not about state.
        first_name, second_name: for the reason.

    Complexity: O(fields).

    >>> from apps.chains.engine.fields import FIVE_TUPLE
    >>> from apps.chains.engine.profiles import StateScope
    >>> firewall = ActionProfile(reads=FIVE_TUPLE, drops=True, drop_reads=FIVE_TUPLE, state=StateScope.FLOW)
    >>> monitor = ActionProfile(reads=FIVE_TUPLE, state=StateScope.FLOW)
    >>> pair_verdict(monitor, firewall).kind.value, pair_verdict(firewall, monitor).rule
    ('ok', 'drop_state')
    """
    pair = _Pair(first, second, first_name, second_name, is_state_advisory, output_only)
    found = [verdict for rule in _RULES if (verdict := rule(pair)) is not None]
    if not found:
        return _independent(pair)
    if found[0].kind is not VerdictKind.NO:
        return found[0]
    refusals = [verdict for verdict in found if verdict.kind is VerdictKind.NO]
    fields = frozenset(field for verdict in refusals for field in verdict.fields)
    return replace(found[0], fields=fields, reason=" ".join(verdict.reason for verdict in refusals))


def analyse(chain: Chain) -> tuple[tuple[Verdict | None, ...], ...]:
    """Return the verdict of every pair; row i, column j holds the pair's with i < j, all else is ``None``.

    Complexity: O(n^2).
    """
    nfs = chain.nfs
    return tuple(
        tuple(
            pair_verdict(
                first.profile,
                second.profile,
                is_state_advisory=second.is_state_advisory,
                first_name=first.name,
                second_name=second.name,
            )
            if i < j
            else None
            for j, second in enumerate(nfs)
        )
        for i, first in enumerate(nfs)
    )

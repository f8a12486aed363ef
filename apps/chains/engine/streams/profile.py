"""What the option *MPTCP-aware* means for an NF's action profile."""

from dataclasses import replace
from typing import Final

from apps.chains.engine.chain import NfInstance
from apps.chains.engine.fields import FIVE_TUPLE, Field
from apps.chains.engine.profiles import ActionProfile, Flag, StateScope
from nfvportal.common.errors import InvalidInputError

_READS: Final = FIVE_TUPLE | {Field.IP_ID, Field.TCP_SEQ, Field.TCP_ACK, Field.TCP_FLAGS, Field.PAYLOAD}
_MODIFYING: Final = frozenset({Flag.TERMINATES, Flag.GENERATES, Flag.L2_REWRITE, Flag.TTL_DEC})


def inspects_streams(profile: ActionProfile) -> bool:
    """Whether an NF follows the payload of each TCP connection, and can work on a reassembled one."""
    is_following = {Field.PAYLOAD, Field.TCP_SEQ} <= profile.reads and profile.state == StateScope.FLOW
    return is_following and not _modifies(profile) and Field.RATE not in profile.drop_reads


def _modifies(profile: ActionProfile) -> bool:
    return bool(profile.writes or profile.changes_structure or profile.flags & _MODIFYING)


def with_reassembly(field: str, profile: ActionProfile) -> ActionProfile:
    """Return the profile of an NF together with the reassembler before it.

    Raises:
        InvalidInputError: the NF cannot work on a reassembled stream.
    """
    if _modifies(profile):
        raise InvalidInputError(field, "must be off for an NF that modifies packets")
    if Field.RATE in profile.drop_reads:
        raise InvalidInputError(
            field, "must be off for a rate limiter: one drop would block the whole connection"
        )
    return replace(
        profile,
        reads=profile.reads | _READS,
        drop_reads=profile.drop_reads and profile.drop_reads | _READS,
        flags=profile.flags | {Flag.BOTH_WAYS},
        state=StateScope.SHARED,
    )


def reassembly_to_json(nf: NfInstance) -> dict[str, str]:
    """Return the field of an NF's spec that turns reassembly on."""
    return {"reassembly": "inline" if nf.profile.drops else "passive"} if nf.is_mptcp_aware else {}

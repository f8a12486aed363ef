"""A chain with a third-party program, its rules and probe packets."""

from apps.chains.agent.fast.exits import HEADER_ONLY, PROBE, STAND_IN
from apps.chains.engine.chain import Chain, NfInstance
from apps.chains.engine.programs.library import shipped_manifests


def program_chain(**params_by_type: dict[str, object]) -> Chain:
    """Return a chain of shipped programs."""
    types = [shipped_manifests()[slug].nf_type for slug in params_by_type]
    nfs = (
        NfInstance(
            one.slug, one.slug, one.profile, one.service, params_by_type[one.slug], attachment=one.attachment
        )
        for one in types
    )
    return Chain("tested", tuple(nfs), rate_pps=1000)


def passes_probe(bed, frame):
    bed.host.put(bed.nf.program, PROBE | STAND_IN | HEADER_ONLY, 0, frame)
    bed.count += 1
    return bed.finish()[-1] is not None


def rule(word: str, sid: int = 1, options: str = "", proto: str = "ip") -> str:
    return f'drop {proto} any any -> any any (msg:"found {word}"; content:"{word}"; {options} sid:{sid};)\n'

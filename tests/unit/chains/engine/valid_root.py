"""Whether a hybrid chain keeps every obligation, looked at pair by pair."""

from collections.abc import Iterator
from itertools import combinations, pairwise

from apps.chains.engine.analysis.pairs import analyse
from apps.chains.engine.chain import Chain
from apps.chains.engine.hybrid import Copy, Nf, Node, Parallel, Series, VerdictKind, leaves
from apps.chains.engine.planning.blocks import Pairs, across, needs_payload


def is_valid_root(chain: Chain, root: Node) -> list[str]:
    """Return what is wrong with a hybrid chain, in words; nothing for one that keeps every obligation.

    Complexity: O(n^2 log n).
    """
    indexes = [leaf.index for leaf in leaves(root)]
    if sorted(indexes) != list(range(len(chain.nfs))):
        return ["each network function must be placed exactly once"]
    problems = [
        f"{nf.name} must run on {nf.pinned_server}, not on {leaf.server}"
        for leaf in leaves(root)
        if (nf := chain.nfs[leaf.index]).pinned_server not in ("", leaf.server)
    ]
    return problems + list(_problems(chain, analyse(chain), root, True))


def _problems(chain: Chain, pairs: Pairs, node: Node, is_whole: bool) -> Iterator[str]:
    if isinstance(node, Nf):
        return
    children = node.parts if isinstance(node, Series) else node.branches
    if len(children) < 2 or any(isinstance(child, type(node)) for child in children):
        yield "a series needs two parts that are no series, a block two branches that are no blocks"
    if isinstance(node, Series):
        for part in node.parts:
            yield from _problems(chain, pairs, part, is_whole)
        spans = [[leaf.index for leaf in leaves(part)] for part in node.parts]
        for before, after in pairwise(spans):
            if max(before) > min(after):
                names = chain.nfs[max(before)].name, chain.nfs[min(after)].name
                yield "{} runs before {}, against the order of the chain".format(*names)
        return
    if len(node.copies) != len(node.branches):
        yield "a block needs one kind of copy per branch"
        return
    yield from _block_problems(chain, pairs, node, is_whole)
    for branch, copy in zip(node.branches, node.copies, strict=True):
        yield from _problems(chain, pairs, branch, is_whole and copy != Copy.HEADER)


def _block_problems(chain: Chain, pairs: Pairs, node: Parallel, is_whole: bool) -> Iterator[str]:
    if all(copy == Copy.HEADER for copy in node.copies):
        yield "no branch of a block holds the whole packet"
    for branch, copy in zip(node.branches, node.copies, strict=True):
        if (copy == Copy.HEADER or not is_whole) and needs_payload(chain, branch):
            yield "a branch that needs the payload has a copy of the headers only"
    for (one, copy), (other, copy_of_other) in combinations(zip(node.branches, node.copies, strict=True), 2):
        for first, second, verdict in across(pairs, one, other):
            names = f"{chain.nfs[first].name} and {chain.nfs[second].name}"
            if verdict.kind == VerdictKind.NO:
                yield f"{names} run side by side: {verdict.reason}"
            elif verdict.kind != VerdictKind.OK and copy == copy_of_other == Copy.SHARED:
                yield f"{names} work on one buffer: {verdict.reason}"

"""Parallel branches overlap only if each has a core, or waits."""

from dataclasses import replace

from apps.chains.engine.chain import Chain
from apps.chains.engine.hybrid import Nf, Node, Series, leaves
from apps.chains.engine.planning.blocks import series, with_copies
from apps.chains.engine.planning.cost import machines


def busy_server(chain: Chain, node: Node) -> str | None:
    """Return the server whose CPU a part uses all the time; ``None`` if it waits or spans several machines."""
    servers = machines(node)
    waits = any(chain.nfs[leaf.index].service.is_waiting for leaf in leaves(node))
    return None if waits or len(servers) > 1 else servers.pop()


def without_single_core_blocks(chain: Chain, root: Node, single_core: frozenset[str]) -> Node:
    """Return a graph in which CPU-bound blocks on the servers ``single_core`` are sequences."""

    def visit(node: Node) -> Node:
        if isinstance(node, Nf):
            return node
        if isinstance(node, Series):
            return series(map(visit, node.parts))
        if busy_server(chain, node) in single_core:
            in_order = sorted(leaves(node), key=lambda leaf: leaf.index)
            return series(in_order)
        return replace(node, branches=tuple(map(visit, node.branches)))

    changed = visit(root)
    return root if changed == root else with_copies(chain, changed)

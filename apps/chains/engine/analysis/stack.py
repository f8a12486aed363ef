"""The chains at one attachment point: their order, and which of them skip others.

Traffic passes each chain that matches it. Chains that rewrite come late, so that the others see the hosts' own
addresses and packets. Managed chains come last.
"""

from collections.abc import Iterable, Iterator
from itertools import combinations

from apps.chains.engine.analysis.overlap import Rewriting, Rule


class Stack:
    """See the module.

    Attributes:
        rules: in the order in which a packet from the LAN meets them.
    """

    def __init__(self, rules: Iterable[Rule]) -> None:
        rules = list(rules)
        self._wanted = {one.chain: {two.chain for two in rules if one.wants_to_skip(two)} for one in rules}
        self.rules = sorted(rules, key=self._place)

    def _place(self, rule: Rule) -> tuple[bool, Rewriting, int, tuple[int, int, int]]:
        # A skip is decided by addresses, so a chain that translates them follows those that it skips.
        depth = len(self._reached(rule.chain)) if rule.rewrites is Rewriting.ADDRESSES else 0
        return rule.is_managed, rule.rewrites, depth, rule.rank

    def _reached(self, chain: str) -> set[str]:
        """Return a chain, the chains that it is set to skip, theirs, and so on."""
        found, due = set[str](), {chain}
        while due:
            found |= due
            due = {other for one in due for other in self._wanted[one]} - found
        return found

    def skips(self, rule: Rule, other: Rule) -> bool:
        """Whether the traffic of a chain skips another one. Skips in a cycle are void: they would leave no chain."""
        return other.chain in self._wanted[rule.chain] and rule.chain not in self._reached(other.chain)

    def skipped_by(self, rule: Rule) -> list[Rule]:
        """Return the chains that the traffic of one skips."""
        return [other for other in self.rules if self.skips(rule, other)]

    def skipping(self, rule: Rule) -> list[Rule]:
        """Return the chains whose traffic skips one."""
        return [other for other in self.rules if self.skips(other, rule)]

    def yielded_to(self, rule: Rule) -> list[Rule]:
        """Return the site chains whose replies a translating chain could mistake for its own; see ``plane/layers``."""
        if rule.is_managed or rule.rewrites is not Rewriting.ADDRESSES:
            return []
        return [
            other for other in self.rules if not (other.is_managed or other is rule or rule.covers(other))
        ]

    def shared(self) -> Iterator[tuple[Rule, Rule]]:
        """Yield the pairs of site chains that some traffic passes in this order."""
        for one, other in combinations([rule for rule in self.rules if not rule.is_managed], 2):
            if one.meets(other) and not (self.skips(one, other) or self.skips(other, one)):
                yield one, other

    def conflicts(self) -> Iterator[tuple[Rule, Rule]]:
        """Yield the pairs that both translate the same traffic: the first would hide it from the second."""
        return (pair for pair in self.shared() if pair[0].rewrites is Rewriting.ADDRESSES)

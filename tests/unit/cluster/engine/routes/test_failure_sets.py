"""That the sets which are tried speak for all others."""

from itertools import combinations
from random import Random

from hypothesis import given
from hypothesis import strategies as st

from apps.cluster.engine.routes.failure_sets import failure_sets

LINKS = 7


def wanderer(seed: int, failed: int) -> tuple[tuple[int, ...], int]:
    """Return what happens to somebody who asks up to five links, each chosen by the answers before."""
    answers: tuple[int, ...] = ()
    asked = 0
    for _ in range(5):
        link = Random(repr((seed, answers))).randrange(LINKS)
        asked |= 1 << link
        answers += (link, failed >> link & 1)
    return answers, asked


@given(st.integers(0, 10_000), st.integers(0, 4))
def test_of_every_set_the_part_that_matters_is_tried(seed: int, most: int) -> None:
    tried = list(failure_sets(lambda failed: wanderer(seed, failed), most))
    sizes = [failed.bit_count() for failed, _ in tried]
    assert sizes == sorted(sizes)
    assert len({failed for failed, _ in tried}) == len(tried)
    for count in range(most + 1):
        for links in combinations(range(LINKS), count):
            every = sum(1 << link for link in links)
            outcome, _ = wanderer(seed, every)
            decisive = sum(1 << link for link in links if link in outcome[::2])
            assert (decisive, outcome) in tried


def test_links_that_nobody_asks_are_never_tried() -> None:
    assert len(list(failure_sets(lambda _: (None, 0b11), 3))) == 4

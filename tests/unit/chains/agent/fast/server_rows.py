"""Rows of a chain server's table."""

from apps.chains.engine.hybrid import Copy, Nf, Parallel, Series
from tests.support.server_bench import ONE, THREE, TWO, ServerBench


def entry_of(bench: ServerBench) -> int:
    """Return the operator that frames from the other server name."""
    table = bench.run.spec.table
    return table.by_id[table.first].next[0].operator


ROW = Series((Nf(1, TWO), Nf(0, ONE), Nf(2, ONE), Nf(3, ONE)))

BRANCHES = Parallel(
    (Nf(0, TWO), Nf(1, THREE), Series((Nf(2, TWO), Nf(3, ONE)))), (Copy.SHARED, Copy.HEADER, Copy.FULL), ONE
)
